import { frameRequestId } from '../../../protocol/client/client-codec.ts';
import { frameEnd, keyOf, nonEmptyCommandStart } from '../../../protocol/client/write-frame.ts';
import { Status } from '../../../protocol/constants.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { Submit } from '../loop/pipeline.ts';
import { LARGE_POP_BYTES, NO_MEMORY_FOR_POP, type Sink } from '../loop/replies.ts';
import { toleratesRefusal } from './tolerates-refusal.ts';

/** A run is searched no further without a large pop, so that long pipelines of small commands pay almost nothing. */
const SEARCHED_FRAMES = 16;

/**
 * Refuses the pops and takes of large values for which their sink has no memory, and passes the rest of a run to `submit`.
 * A pop is refused and not held: a held one could run after its caller's timeout, and nobody would receive its value.
 */
export function screenLargePops(
  { replies, state }: Pick<CommonDeps, 'replies' | 'state'>,
  bytes: Uint8Array,
  start: number,
  end: number,
  sink: Sink,
  submit: Submit,
): void {
  let from = start;
  for (let at = start, next: number, left = SEARCHED_FRAMES; at < end && left > 0; at = next, left--) {
    next = frameEnd(bytes, at);
    const command = nonEmptyCommandStart(bytes, at, next);
    const valueBytes = command < 0 ? 0 : state.takenBytes(bytes, command, next);
    if (valueBytes <= LARGE_POP_BYTES || !toleratesRefusal(state, bytes, at) || hasRun(state, bytes, at))
      continue;
    if (sink.admitsPop!(frameRequestId(bytes, at), valueBytes, countAlike(bytes, at, end))) break;
    if (at > from) submit(bytes, from, at, sink);
    replies.refuseRun(bytes, at, next, sink, Status.busy, NO_MEMORY_FOR_POP);
    from = next;
    left = SEARCHED_FRAMES;
  }
  if (end > from) submit(bytes, from, end, sink);
}

/** Counts the first frames that have the same length, as the pops of one pipeline do. */
function countAlike(bytes: Uint8Array, start: number, end: number): number {
  const length = frameEnd(bytes, start) - start;
  let count = 0;
  for (
    let at = start;
    at < end && count < SEARCHED_FRAMES && frameEnd(bytes, at) === at + length;
    at += length
  )
    count++;
  return count;
}

/** The retry of an executed pop must get its value. */
function hasRun(state: ReplicatedState, bytes: Uint8Array, at: number): boolean {
  const key = keyOf(bytes, at);
  return state.isRepeat(bytes, at) || (key !== null && state.knowsKey(Buffer.from(key).toString()));
}
