import { Limits } from '../../../protocol/constants.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { headerBytes, msgpackEnd } from '../../bytes/msgpack-in-place.ts';
import type { Client } from '../../client/client.ts';
import type { CopySource, Elements, JobId, JobReport, JobStanding } from '../../operations/data-copy.ts';
import { answerOf, call, partOf } from './import-steps.ts';
import { type EventId, type EventRun, List, type QueueEvent } from './state/calls.ts';
import type { JobRecord } from './state/records.ts';

type Call = readonly [name: unknown, inputs: Elements];

/** See `JobTracking.reportOf`. */
export function reportOf([, command, given]: Elements): JobReport {
  const [name, ...inputs] = given as [string, ...unknown[]];
  if (command === 'remove') return { name, cancelled: [inputs[0] as string] };
  const completions = callsOf(command, inputs).filter(([each]) => each === 'complete');
  return { name, succeeded: completions.map(([, [id, token]]) => [id as string, token]) };
}

/** See `SourceJob.keys`. BullMQ does not accept an integer as a custom job ID. */
export function keysOf(
  id: string,
  details: Pick<NonNullable<JobRecord['details']>, 'deduplicationId'> | null | undefined,
): string[] | undefined {
  const keys = [/^\d+$/.test(id) ? undefined : id, details?.deduplicationId].filter(
    (key) => key !== undefined,
  );
  return keys.length === 0 ? undefined : keys;
}

/** The record of a failure is its reason. A job that its options remove as it completes or fails has finished. */
export function standingOf({ details, finishedOn: endMs, state, token }: JobRecord): JobStanding {
  if (state === List.failed) return { state: 'failed', failure: encodeValue(details?.failedReason ?? '') };
  if (state === List.completed || (state === List.active && endMs > 0)) return { state: 'finished' };
  return state === List.active ? { state: 'held', token } : { state: 'waiting' };
}

/** See `JobTracking.finishedOn`. A queue's events name the jobs that have finished, as far as they are not trimmed. */
export async function finishedOn(
  source: CopySource,
  name: string,
  client: Client,
): Promise<((id: JobId) => boolean) | null> {
  const [ms, known] = partOf(source).look(name, (_, { eventMs, events }) => [eventMs, events] as const);
  if (known === 0) return null;
  const runsAfter = async (id: EventId): Promise<EventRun[]> =>
    (answerOf(await client.query(call('events', name, id, 0))) as [EventRun[]])[0];
  // Only the backup's own last event proves that this is the same queue: after `obliterate`, numbers and ids
  // restart.
  const [first] = await runsAfter([ms, known - 1]);
  if (first?.[0] !== ms || first[1] !== known) return null;
  const [, last] = answerOf(await client.query(call('lastEvent', name))) as EventId;
  const finished = new Set<JobId | null>();
  const givenAgain = new Set<JobId | null>();
  for (let after: EventId = [ms, known]; after[1] < last;) {
    const runs = await runsAfter(after);
    if (runs.length === 0) return null;
    for (const [runMs, number, json] of runs) {
      const events = JSON.parse(json) as QueueEvent[];
      if (number - events.length !== after[1]) return null;
      for (const [event, id] of events)
        if (event === 'added' || givenAgain.has(id)) givenAgain.add(id);
        else if (event === 'completed' || event === 'failed') finished.add(id);
        else if (event === 'waiting') finished.delete(id);
      after = [runMs, number];
    }
  }
  return (id) => finished.has(id);
}

function callsOf(command: unknown, inputs: Elements): readonly Call[] {
  if (command === 'batch') return inputs[0] as Call[];
  return command === 'stageUpdate' && inputs[1] === 0
    ? stagedIn(inputs[2] as Uint8Array)
    : [[command, inputs]];
}

/** A `complete` with a large result comes in pieces, of which the first has the job's id and token. */
function stagedIn(piece: Uint8Array): Call[] {
  let at = headerBytes(piece[0]!);
  const next = (): unknown =>
    decodeValue(piece.subarray(at, (at = msgpackEnd(piece, at, piece.length, Limits.maxValueDepth))));
  if (next() !== 'complete') return [];
  at += headerBytes(piece[at]!);
  return [['complete', [next(), next()]]];
}
