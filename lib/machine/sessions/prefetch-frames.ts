import { FRAME_HEADER_BYTES, Kind, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import type { Pager } from '../../bytes/paging/pager.ts';
import { PREFETCH_GROUP } from '../../bytes/paging/prefetch.ts';
import { PREFETCH } from '../abilities.ts';
import { ask } from '../router.ts';
import type { StateMachine } from '../state-machine.ts';
import { keyEnd } from './keys/keyed-runner.ts';

/**
 * Loads what the next group of commands or queries in `bytes[start, end)` will need; `view` covers the same bytes.
 * Returns where the group ends. It does not validate the frames: that happens when they are carried out.
 */
export function prefetchFrames(
  machine: StateMachine,
  pager: Pager,
  bytes: Uint8Array,
  view: DataView,
  start: number,
  end: number,
): number {
  const bounds: number[] = [];
  while (bounds.length < 2 * PREFETCH_GROUP && end - start > FRAME_HEADER_BYTES) {
    const frameEnd = start + 4 + view.getUint32(start, true);
    if (frameEnd > end) return end;
    const body = bodyOf(bytes, start, frameEnd);
    if (body >= 0 && body < frameEnd) bounds.push(body, frameEnd);
    start = frameEnd;
  }
  pager.prefetch(() => {
    for (let i = 0; i < bounds.length; i += 2) ask(machine, PREFETCH, bytes, bounds[i]!, bounds[i + 1]!);
  });
  return start;
}

/** Returns where the machine's part of a frame begins; −1 if it has none. */
function bodyOf(bytes: Uint8Array, start: number, end: number): number {
  const kind = bytes[start + 4];
  if (kind === Kind.query) return start + FRAME_HEADER_BYTES;
  if (kind === Kind.keyedCommand) return keyEnd(bytes, start + WRITE_HEADER_BYTES, end);
  return kind === Kind.command ? start + WRITE_HEADER_BYTES : -1;
}
