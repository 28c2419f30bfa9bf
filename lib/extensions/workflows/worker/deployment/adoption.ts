import type { Head, StepRecord } from '../../layout.ts';
import { runDry } from '../execution/run-dry.ts';
import { DryRun } from '../replay/dry-run.ts';
import type { HoldCause } from '../replay/hold.ts';
import type { Adoption, StoredRun } from '../replay/stored-run.ts';
import { hasLost } from '../steps/step.ts';

/*
 * Journals without `isDeclared` may come from modes that let code change without a declaration, so even unchanged code can differ
 * from them. Adoption accepts only the differences that such a run has already continued with. It happens once for each run.
 */

/** Returns `isDeclared` for a head that is about to get a hold, which would hide whether the run had such a hold before. */
export function headShowsDeclared({ isDeclared, held, tried, acceptedVersion }: Head): boolean {
  return (
    isDeclared ??
    ((held?.isDivergence ?? held?.rollback ?? acceptedVersion) !== undefined ||
      tried?.code.startsWith('version ') === true)
  );
}

/**
 * Returns the mode that the stored facts of a run show. Call it before a replay takes the records.
 * `inferred`: the code could add steps. `loose`: it could also skip and reorder them.
 */
export function modeOf({ head, records, frontier }: StoredRun): 'declared' | 'inferred' | 'loose' {
  if (headShowsDeclared(head!)) return 'declared';
  const all = [...records.values()];
  if (all.some(({ stamp }) => stamp !== undefined)) return 'inferred';
  const isDeclared = frontier >= 0 || all.some(({ isAlone, bugs }) => isAlone === true || bugs !== undefined);
  return isDeclared || all.length === 0 ? 'declared' : 'loose';
}

/** A dry run that has ended, and the hold that it has found. */
export interface Trial {
  readonly dry: DryRun;
  readonly hold: HoldCause | undefined;
}

/**
 * Resolves to an adoption with which the code fits the run, and the trial that proves it. Resolves to undefined if there is none.
 *
 * @param read reads the run again, because each replay uses up what was read
 */
export async function findAdoption(
  read: () => Promise<StoredRun | undefined>,
  tryOn: (stored: StoredRun) => Promise<Trial>,
): Promise<(Trial & { readonly adoption: Adoption }) | undefined> {
  for (let adoption: Adoption = { waived: [], additions: undefined }; ;) {
    const stored = await read();
    if (stored === undefined) return undefined;
    const [mode, records] = [modeOf(stored), new Map(stored.records)];
    if (mode === 'declared') return undefined;
    stored.assume(adoption);
    const { dry, hold } = await tryOn(stored);
    if (hold === undefined) return mayReplace(dry, adoption, records) ? undefined : { dry, hold, adoption };
    const missed = hold.missed ?? dry.course.missed;
    if (adoption.additions !== undefined || missed.every((place) => adoption.waived.includes(place)))
      return undefined;
    const skipped = missed.filter((place) => records.get(place)!.isSkipped === true);
    const additions = skipped.length > 0 ? undefined : await additionsAhead(dry, adoption, read);
    if (additions !== undefined) adoption = { ...adoption, additions };
    else if (mode === 'loose' && (skipped.length > 0 || arePassed(missed, records, stored.head!)))
      adoption = { ...adoption, waived: [...adoption.waived, ...(skipped.length > 0 ? skipped : missed)] };
    else return undefined;
  }
}

/** Whether the run has continued after all these steps. A step that ran just before the code threw may be a refund. */
function arePassed(places: readonly string[], records: ReadonlyMap<string, StepRecord>, head: Head): boolean {
  let last = 0;
  for (const { state, order = 0 } of records.values())
    last = Math.max(last, state === 'waiting' ? Infinity : order);
  return places.every(
    (place) => (records.get(place)!.order ?? last) < last && place !== head.held?.beforeError,
  );
}

/** Whether a new step begins no later than a waived one did, so that it may be that step under another name. */
function mayReplace(dry: DryRun, { waived }: Adoption, records: ReadonlyMap<string, StepRecord>): boolean {
  // During a check, a worker may have deleted a record since it was waived.
  const last = waived.reduce((latest, place) => Math.max(latest, records.get(place)?.after ?? 0), -1);
  return dry.deferred.some(
    ({ step, call }) =>
      step.record === undefined && call.added !== true && step.after <= last && !hasLost(step),
  );
}

/**
 * If the code is blocked at added steps that the run has begun, and reaches stored steps after them, this
 * resolves to the places of all steps that were added there.
 */
async function additionsAhead(
  { definition, deferred, journal }: DryRun,
  adoption: Adoption,
  read: () => Promise<StoredRun | undefined>,
): Promise<string[] | undefined> {
  const begun = deferred.flatMap(({ step }) => (step.record?.since === undefined ? [] : step.place));
  const stored = begun.length === 0 ? undefined : await read();
  if (stored === undefined) return undefined;
  stored.assume(adoption);
  const ahead = new DryRun(definition, stored, true);
  await runDry(ahead);
  if (stored.records.size === journal.records.size) return undefined;
  // Unless the code reaches every stored step, a new step may be one of those under another name.
  return [...begun, ...(ahead.course.isComplete ? ahead.undeclared : [])];
}
