import { frameKind } from '../../../protocol/client/client-frame.ts';
import { commandStart, frameEndInView } from '../../../protocol/client/write-frame.ts';
import { FRAME_HEADER_BYTES, Kind } from '../../../protocol/constants.ts';
import type { Pager } from '../../bytes/paging/pager.ts';
import { PREFETCH_GROUP } from '../../bytes/paging/prefetch.ts';
import { PREFETCH } from '../abilities.ts';
import { ask } from '../router.ts';
import type { StateMachine } from '../state-machine.ts';

/**
 * Loads what the next group of commands or queries in `bytes[start, end)` will need; `view` covers the same bytes.
 * Returns where the group ends. It does not validate the frames: that happens when they are executed.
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
    const next = frameEndInView(view, start);
    if (next > end) return end;
    const body =
      frameKind(bytes, start) === Kind.query ? start + FRAME_HEADER_BYTES : commandStart(bytes, start, next);
    if (body >= 0 && body < next) bounds.push(body, next);
    start = next;
  }
  pager.prefetch(() => {
    for (let i = 0; i < bounds.length; i += 2) ask(machine, PREFETCH, bytes, bounds[i]!, bounds[i + 1]!);
  });
  return start;
}
