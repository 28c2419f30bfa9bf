import type { QueryOptions } from '../../../../client/options.ts';
import type { Definition } from '../../client/definition.ts';
import type { RunStore } from '../../client/run-store.ts';
import { runDry } from '../execution/run-dry.ts';
import { inferAdditions } from '../inference/infer-additions.ts';
import { besideWaits, holdIfMoved } from '../inference/overtaking.ts';
import { DryRun } from '../replay/dry-run.ts';
import { storable } from '../replay/ending.ts';
import { type Hold, mayBeUndone, undeclaredAdditions } from '../replay/hold.ts';
import { parallelAdditions } from '../replay/parallel-additions.ts';
import { StoredRun } from '../replay/stored-run.ts';
import { isTooOldFor, rollbackHold, withRollbackAdvice } from './rollback.ts';

/** What some code would do with a run. */
export interface Verdict {
  readonly stored: StoredRun;
  /** Set if the run would be held. */
  readonly hold?: Hold | undefined;
  /** Whether it would only go on waiting. */
  readonly isAtRest?: boolean;
  /** The places of the steps that the code has added before stored ones. */
  readonly added?: ReadonlySet<string>;
  /** With `strict: true`: the additions that the run would execute although they lack `added: true`. Never empty. */
  readonly undeclared?: readonly string[] | undefined;
}

export interface Code {
  readonly store: RunStore;
  readonly definition: Definition;
}

/** Replays a run without any effect. Resolves to undefined if there is no run that could be replayed. */
export async function verdictOn(
  { store, definition }: Code,
  id: string,
  query?: QueryOptions,
): Promise<Verdict | undefined> {
  const stored = await StoredRun.read(store, id, query);
  await stored?.checkUnstarted(definition.version, query);
  const verdict = stored && (await verdictOfReplay({ store, definition }, stored, query));
  if (verdict === undefined) return undefined;
  const head = verdict.stored.head!;
  if (isTooOldFor(definition, head))
    return { stored: verdict.stored, hold: rollbackHold(definition, head, verdict.hold) };
  return { ...verdict, hold: verdict.hold && withRollbackAdvice(definition, head, verdict.hold) };
}

async function verdictOfReplay(
  { store, definition }: Code,
  stored: StoredRun,
  query: QueryOptions | undefined,
): Promise<Verdict | undefined> {
  // The code must not get an input that its schema has not seen.
  if (stored.steps === 0 && definition.schema !== undefined && stored.head!.isChecked !== true)
    return { stored };
  const plain = new DryRun(definition, stored);
  const ending = await storable(definition, await runDry(plain));
  const { beforeError } = stored.head!.held ?? {};
  const doubt =
    beforeError !== undefined && plain.course.missed.includes(beforeError)
      ? mayBeUndone(beforeError)
      : undefined;
  if (ending.kind !== 'held') {
    const fitting = { stored, isAtRest: plain.isAtRest, added: plain.early };
    if (!definition.isStrict) return { ...fitting, hold: doubt };
    const places = parallelAdditions(plain.deferred, stored.frontier);
    if (places.length === 0) return fitting;
    if (definition.requiresDeclarations) return { stored, hold: undeclaredAdditions(places) };
    return { ...fitting, hold: await holdIfMoved(store, besideWaits(plain.deferred)), undeclared: places };
  }
  if (plain.early.size === 0 || plain.isRollback || definition.requiresDeclarations)
    return { stored, hold: ending };
  const inferred = await inferAdditions(plain, query);
  if (inferred === undefined) return undefined;
  if ('missed' in inferred) return { stored, hold: { ...ending, ...inferred } };
  return doubt === undefined ? { stored, ...inferred } : { stored, hold: doubt, added: inferred.added };
}
