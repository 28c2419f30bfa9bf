import { messageOf } from '../../../../../protocol/errors.ts';
import type { QueryOptions } from '../../../../client/options.ts';
import type { Definition } from '../../client/definition.ts';
import { parsePlace } from '../../layout.ts';
import type { RunMismatch } from '../../types.ts';
import { checkArrival } from '../execution/arrivals.ts';
import { runDry } from '../execution/run-dry.ts';
import { DryRun } from '../replay/dry-run.ts';
import { describePlaces, describeUndeclared, type HoldCause } from '../replay/hold.ts';
import { parallelAdditions } from '../replay/parallel-additions.ts';
import { StoredRun } from '../replay/stored-run.ts';
import { describeHold } from './holding.ts';
import { isNewerRun } from './rollback.ts';
import { type Code, type Verdict, verdictOn } from './verdict.ts';

/** Returns why this code would hold a run, if it would. Used by `workflow.check`. */
export async function mismatchOf(
  code: Code,
  id: string,
  query: QueryOptions,
): Promise<RunMismatch | undefined> {
  const { definition } = code;
  const verdict = await verdictOn(code, id, query);
  if (verdict === undefined) return undefined;
  if (verdict.hold !== undefined && isNewerRun(definition, verdict.stored.head!))
    return { id, ...describeHold(verdict.hold) };
  return differenceOf(code, id, verdict, query);
}

/** A worker stops at the first new step and decides about the next one later, so this must look past such steps. */
async function differenceOf(
  { definition, store }: Code,
  id: string,
  verdict: Verdict,
  query: QueryOptions,
): Promise<RunMismatch | undefined> {
  const hold = verdict.hold ?? (await misfitIn(definition, verdict.stored));
  if (hold !== undefined && hold.missed === undefined) return { id, ...describeHold(hold) };
  if (hold === undefined && !verdict.added?.size) return undefined;
  const stored = await StoredRun.read(store, id, query);
  if (stored === undefined) return undefined;
  if (verdict.adoption !== undefined) stored.assume(verdict.adoption);
  const ahead = new DryRun(definition, stored, true);
  const ending = await runDry(ahead);
  const reachesAll = ahead.course.isComplete;
  const found = reachesAll
    ? [...ahead.undeclared, ...parallelAdditions(ahead.deferred, stored.frontier)]
    : [];
  const places = [...new Set(found)];
  if (hold !== undefined) {
    const additions = places.length === 0 ? '' : `. Undeclared additions: ${describePlaces(places)}`;
    return { id, ...describeHold({ ...hold, reason: hold.reason + additions }) };
  }
  // An error after the last recorded step may come from a placeholder.
  if (ending.kind === 'held' && (!reachesAll || !('error' in ending))) {
    const reason = `unless the result of an added step changes the code path, ${ending.reason}`;
    return { id, ...describeHold({ ...ending, reason }), uncertain: true };
  }
  if (places.length === 0) return undefined;
  return { id, reason: describeUndeclared(places), step: parsePlace(places[0]!).name };
}

/** Returns the hold for an input or an event that no schema has seen yet, and that the code's schemas would not accept. */
async function misfitIn(
  definition: Definition,
  { head, steps, input, messages }: StoredRun,
): Promise<HoldCause | undefined> {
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
      reason: `the run has an input or event that its schema rejects: ${messageOf(error)}`,
      error,
    };
  }
}
