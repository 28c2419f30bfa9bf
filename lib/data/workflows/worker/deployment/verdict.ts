import { messageOf } from '../../../../../protocol/errors.ts';
import type { QueryOptions } from '../../../../client/options.ts';
import type { Definition } from '../../client/definition.ts';
import type { RunStore } from '../../client/run-store.ts';
import { parsePlace } from '../../layout.ts';
import type { RunMismatch } from '../../types.ts';
import { checkArrival } from '../execution/arrivals.ts';
import { type Ending, storable } from '../replay/ending.ts';
import { describeHold } from './holding.ts';
import { knownNamesOf } from '../inference/known-names.ts';
import { besideWaits, holdIfMoved } from '../inference/overtaking.ts';
import { DryRun, type LookAhead } from '../replay/dry-run.ts';
import { describeUndeclared, type Hold, mayBeUndone } from '../replay/hold.ts';
import { opaque, placeholdersFor } from '../replay/placeholders.ts';
import { StoredRun } from '../replay/stored-run.ts';
import { callCode } from '../execution/run.ts';

/** What some code would do with a run. */
export interface Verdict {
  readonly stored: StoredRun;
  /** Set if the run would be held. */
  readonly hold?: Hold | undefined;
  /** Whether it would only go on waiting. */
  readonly isAtRest?: boolean;
  /** The places of the steps that the code has added before stored ones. */
  readonly added?: ReadonlySet<string>;
  /** Set if some of them have an effect, and lack `added: true`. */
  readonly undeclared?: readonly string[] | undefined;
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
      hold: definition.isStrict ? await holdIfMoved(store, besideWaits(plain.deferred)) : doubt,
      isAtRest: plain.isAtRest,
      added: plain.early,
    };
  if (plain.early.size === 0 || plain.isRollback) return { stored, hold: ending };
  let added: string[] | undefined;
  let undeclared: string[] | undefined;
  const isDoubtful = await knownSteps(stored);
  for (const placeholder of placeholdersFor(stored.records.get(plain.course.missed[0]!)?.value)) {
    const again = await StoredRun.read(store, id, query);
    if (again === undefined) return undefined;
    const ahead = new DryRun(definition, again, { placeholder, isDoubtful });
    await endOf(ahead);
    const missed = ahead.unproven;
    if (missed.length > 0) return { stored, hold: { ...ending, missed } };
    added = (added ?? [...ahead.early]).filter((place) => ahead.early.has(place));
    if (doubt === undefined && ahead.undeclared.length > 0) undeclared ??= ahead.undeclared;
  }
  return { stored, hold: doubt, added: new Set([...plain.early, ...added!]), undeclared };
}

/** For `check`. A worker carries out a step with `added: true` and then looks again, so this must look past such steps. */
export async function mismatchOf(
  code: Code,
  id: string,
  query: QueryOptions,
): Promise<RunMismatch | undefined> {
  const verdict = await verdictOn(code, id, query);
  if (verdict === undefined) return undefined;
  const { added, undeclared } = verdict;
  const hold = verdict.hold ?? (await misfitIn(code.definition, verdict.stored));
  if (hold !== undefined) return { id, ...describeHold(hold) };
  const stored =
    added !== undefined && added.size > 0 ? await StoredRun.read(code.store, id, query) : undefined;
  if (stored === undefined) return undefined;
  const ahead = new DryRun(code.definition, stored, {
    placeholder: opaque,
    isDoubtful: await knownSteps(stored),
  });
  const ending = await endOf(ahead);
  if (ending.kind === 'held' && ahead.unproven.length > 0) {
    const reason = `unless the result of an added step leads elsewhere, ${ending.reason}`;
    return { id, ...describeHold({ ...ending, reason }), uncertain: true };
  }
  const places = undeclared ?? ahead.undeclared;
  if (places.length === 0) return undefined;
  return { id, reason: describeUndeclared(places), step: parsePlace(places[0]!).name, undeclared: true };
}

/** Returns the hold for an input or an event that no schema has seen yet, and that those of strict code would not accept. */
async function misfitIn(
  definition: Definition,
  { head, steps, input, messages }: StoredRun,
): Promise<Hold | undefined> {
  if (!definition.isStrict) return undefined;
  const { schema, label } = definition;
  try {
    if (schema !== undefined && steps === 0 && head!.isChecked !== true)
      await checkArrival(schema, input, label);
    for (const { value: message } of messages) {
      const own = message.event === undefined ? undefined : definition.schemaOfReceived(message.event);
      if (own !== undefined && message.isChecked !== true)
        await checkArrival(own, message.value, `the event ${JSON.stringify(message.event)}`);
    }
    return undefined;
  } catch (error) {
    return {
      kind: 'held',
      reason: `it has a value that a schema does not accept: ${messageOf(error)}`,
      error,
    };
  }
}

/** Code that had a step, and came to a stored one without it, had it further on or in another branch. */
async function knownSteps({ store, records }: StoredRun): Promise<LookAhead['isDoubtful']> {
  const stamps = new Set([...records.values()].flatMap(({ stamp }) => stamp ?? []));
  const codes = await Promise.all(
    [...stamps].map(async (stamp) => ({ stamp, has: await knownNamesOf(store, stamp) })),
  );
  return ({ name, place }, course) =>
    codes.some(({ stamp, has }) => (has(name) || has(parsePlace(place).name)) && course.missesStepOf(stamp));
}

function endOf(dry: DryRun): Promise<Ending> {
  dry.run(() => callCode(dry));
  return dry.ended;
}
