import { Limits } from '../../../protocol/constants.ts';
import { isOneByte, msgpackEnd } from '../../bytes/msgpack-in-place.ts';
import { itemBytes } from './item-trailer.ts';
import type { SlabStack } from './slab-stack.ts';

/** Shorter runs of one-byte values are copied one by one. */
const MIN_RUN = 8;
const MAX_RUN = 8192;
/** The current run, with each value followed by its length, as in a stack. */
const run = new Uint8Array(2 * MAX_RUN);

/**
 * Copies `count` adjacent values in `bytes[at, end)` to a stack. There may be four million values of one byte each, and
 * all clients of the node have to wait meanwhile. So runs of one-byte values are copied many at a time.
 */
export function pushValues(
  stack: SlabStack,
  bytes: Uint8Array,
  at: number,
  end: number,
  count: number,
): void {
  const inRuns = end - at < 2 * count;
  while (at < end) {
    const runEnd = inRuns ? endOfRun(bytes, at, end) : at;
    if (runEnd - at >= MIN_RUN) {
      pushRun(stack, bytes, at, runEnd);
      at = runEnd;
    } else {
      const after = msgpackEnd(bytes, at, end, Limits.maxValueDepth);
      stack.push(bytes, at, after);
      at = after;
    }
  }
}

function endOfRun(bytes: Uint8Array, at: number, end: number): number {
  const furthest = Math.min(end, at + MAX_RUN);
  while (at < furthest && isOneByte(bytes[at]!)) at++;
  return at;
}

function pushRun(stack: SlabStack, bytes: Uint8Array, at: number, end: number): void {
  let to = 0;
  for (let i = at; i < end; i++) {
    run[to++] = bytes[i]!;
    run[to++] = 1;
  }
  stack.appendStream(run, 0, to, end - at);
}

/** Returns the size in a stack of the valid values that lie back to back in `bytes[at, end)`. */
export function itemBytesOf(bytes: Uint8Array, at: number, end: number): number {
  let sum = 0;
  while (at < end) {
    const after = isOneByte(bytes[at]!) ? at + 1 : msgpackEnd(bytes, at, end, Limits.maxValueDepth);
    sum += itemBytes(after - at);
    at = after;
  }
  return sum;
}
