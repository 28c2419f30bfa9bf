import type { Definition } from '../../client/definition.ts';
import type { Head, StepRecord } from '../../layout.ts';
import { runDry } from '../execution/run-dry.ts';
import { DryRun } from '../replay/dry-run.ts';
import type { Hold } from '../replay/hold.ts';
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
  readonly hold: Hold | undefined;
}

/**
 * Resolves to an adoption with which the code fits the run, and the trial that proves it. Resolves to undefined if there is none.
 *
 * @param read reads the run again, because each replay uses up what was read
 */
export async function findAdoption(
  definition: Definition,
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
    if (missed.length === 0 || missed.some((place) => adoption.waived.includes(place))) return undefined;
    const begun = stored.head!.additions === undefined ? pendingAdditions(dry) : [];
    if (mode === 'loose' && arePassed(missed, records, stored.head!))
      adoption = { ...adoption, waived: [...adoption.waived, ...missed] };
    else if (begun.length === 0) return undefined;
    else {
      const again = await read();
      if (again === undefined) return undefined;
      again.assume(adoption);
      const ahead = new DryRun(definition, again, true);
      await runDry(ahead);
      // Unless the code then comes to every stored step, a new step may be one of those under another name.
      adoption = { ...adoption, additions: [...begun, ...(ahead.course.isComplete ? ahead.undeclared : [])] };
    }
  }
}

/** Whether the run has continued after all these steps. A step that ran just before the code threw may be a refund. */
function arePassed(places: readonly string[], records: ReadonlyMap<string, StepRecord>, head: Head): boolean {
  let last = 0;
  for (const { state, order = 0 } of records.values())
    last = Math.max(last, state === 'waiting' ? Infinity : order);
  return places.every((place) => (records.get(place)!.order ?? last) < last && place !== head.held?.beforeError);
}

/** Whether a new step begins no later than a waived one did, so that it may be that step under another name. */
function mayReplace(dry: DryRun, { waived }: Adoption, records: ReadonlyMap<string, StepRecord>): boolean {
  const last = waived.reduce((latest, place) => Math.max(latest, records.get(place)!.after ?? 0), -1);
  return dry.deferred.some(
    ({ step, call }) => step.record === undefined && call.added !== true && step.after <= last && !hasLost(step),
  );
}

/** Returns the places of the added steps that the run has begun, and at which the code stands. */
function pendingAdditions({ deferred }: DryRun): string[] {
  return deferred.flatMap(({ step }) => (step.record?.since === undefined ? [] : step.place));
}
