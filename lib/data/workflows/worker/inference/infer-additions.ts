// Frozen, like everything in this folder: programs with `strict: true` rely on these rules. `strict: 'declared'` uses none.
import type { QueryOptions } from '../../../../client/options.ts';
import type { Definition } from '../../client/definition.ts';
import { parsePlace } from '../../layout.ts';
import { runDry } from '../execution/run-dry.ts';
import { DryRun, type LookAhead } from '../replay/dry-run.ts';
import { opaque, type Placeholder } from '../replay/placeholders.ts';
import { StoredRun } from '../replay/stored-run.ts';
import { knownNamesOf } from './known-names.ts';

/** The recorded steps that the code may never reach, or else the new steps after which it reaches them all. */
type Inference =
  | { readonly missed: string[] }
  | { readonly added: ReadonlySet<string>; readonly undeclared: string[] | undefined };

/** Guesses whether the new steps at which a dry run has stopped were merely added. Resolves to undefined if the run is gone. */
export async function inferAdditions(plain: DryRun, query?: QueryOptions): Promise<Inference | undefined> {
  const { definition, journal: stored } = plain;
  let added: string[] | undefined;
  let undeclared: string[] | undefined;
  const passes = await looksAdded(definition, stored);
  for (const placeholder of placeholdersFor(stored.records.get(plain.course.missed[0]!)?.value)) {
    const again = await StoredRun.read(stored.store, stored.id, query);
    if (again === undefined) return undefined;
    const ahead = new DryRun(definition, again, { placeholder, passes });
    await runDry(ahead);
    if (ahead.unproven.length > 0) return { missed: ahead.unproven };
    added = (added ?? [...ahead.early]).filter((place) => ahead.early.has(place));
    if (ahead.undeclared.length > 0) undeclared ??= ahead.undeclared;
  }
  return { added: new Set([...plain.early, ...added!]), undeclared };
}

/** A step does not look added if earlier code had it and reached a recorded step without it: it was moved, or is in another branch. */
export async function looksAdded(
  definition: Definition,
  { store, records }: StoredRun,
): Promise<LookAhead['passes']> {
  const stamps = new Set([...records.values()].flatMap(({ stamp }) => stamp ?? []));
  const codes = await Promise.all(
    [...stamps].map(async (stamp) => ({ stamp, has: await knownNamesOf(store, stamp) })),
  );
  return (course) => {
    // The code that recorded a step has added nothing before it: a clock or a flag leads it another way now.
    if (course.missesStepOf(definition.stamp)) return () => false;
    // A race has no effect except through its steps.
    return ({ call, step: { name, place } }) =>
      call.kind === 'race' ||
      !codes.some(
        ({ stamp, has }) => (has(name) || has(parsePlace(place).name)) && course.missesStepOf(stamp),
      );
  };
}

/**
 * Code that comes to all stored steps with each of these, and reads none, has both those steps and the new ones. No proxy
 * notices an `if (result)` or a `result === 'ok'`. So one is falsy, and one is the `skipped` result of the next stored step,
 * which the new one would return if it were that step under another name.
 */
function placeholdersFor(skipped: unknown): Placeholder[] {
  const isComparable = skipped !== undefined && (skipped === null || typeof skipped !== 'object');
  return [opaque, () => undefined, ...(isComparable ? [() => skipped] : [])];
}
