import type { QueryOptions } from '../../../client/options.ts';
import type { Definition } from '../client/definition.ts';
import type { RunStore } from '../client/run-store.ts';
import type { RunMismatch } from '../types.ts';
import { type Ending, storable } from './ending.ts';
import { describeHold } from './holding.ts';
import { DryRun } from './replay/dry-run.ts';
import { type Hold, mayBeUndone } from './replay/hold.ts';
import { opaque, PLACEHOLDERS } from './replay/placeholders.ts';
import { StoredRun } from './replay/stored-run.ts';
import { callCode } from './run.ts';

/** What some code would do with a run. */
export interface Verdict {
  readonly stored: StoredRun;
  /** Set if the run would be held. */
  readonly hold?: Hold | undefined;
  /** Whether it would only go on waiting. */
  readonly isAtRest?: boolean;
  /** The places of the steps that the code has added before stored ones. */
  readonly added?: ReadonlySet<string>;
}

interface Code {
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
  if (stored === undefined) return undefined;
  // The code must not get an input that its schema has not seen.
  if (stored.steps === 0 && definition.schema !== undefined && stored.head!.isChecked !== true)
    return { stored };
  const plain = new DryRun(definition, stored);
  const ending = await storable(definition, await endOf(plain));
  const { beforeError } = stored.head!.held ?? {};
  const doubt =
    beforeError !== undefined && plain.course.missed.includes(beforeError)
      ? mayBeUndone(beforeError)
      : undefined;
  if (ending.kind !== 'held')
    return {
      stored,
      hold: definition.isStrict ? undefined : doubt,
      isAtRest: plain.isAtRest,
      added: plain.early,
    };
  if (plain.early.size === 0 || plain.isRollback) return { stored, hold: ending };
  let added: string[] | undefined;
  for (const placeholder of PLACEHOLDERS) {
    const again = await StoredRun.read(store, id, query);
    if (again === undefined) return undefined;
    const ahead = new DryRun(definition, again, placeholder);
    await endOf(ahead);
    const missed = ahead.unproven;
    if (missed.length > 0) return { stored, hold: { ...ending, missed } };
    added = (added ?? [...ahead.early]).filter((place) => ahead.early.has(place));
  }
  return { stored, hold: doubt, added: new Set([...plain.early, ...added!]) };
}

/** For `check`. A worker carries out a step with `added: true` and then looks again, so this must look past such steps. */
export async function mismatchOf(
  code: Code,
  id: string,
  query: QueryOptions,
): Promise<RunMismatch | undefined> {
  const { hold, added } = (await verdictOn(code, id, query)) ?? {};
  if (hold !== undefined) return { id, ...describeHold(hold) };
  const stored =
    added !== undefined && added.size > 0 ? await StoredRun.read(code.store, id, query) : undefined;
  if (stored === undefined) return undefined;
  const ahead = new DryRun(code.definition, stored, opaque);
  const ending = await endOf(ahead);
  if (ending.kind !== 'held' || ahead.unproven.length === 0) return undefined;
  const reason = `unless the result of an added step leads elsewhere, ${ending.reason}`;
  return { id, ...describeHold({ ...ending, reason }), uncertain: true };
}

function endOf(dry: DryRun): Promise<Ending> {
  dry.run(() => callCode(dry));
  return dry.ended;
}
