import { FRAME_HEADER_BYTES, Kind, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import type { Pager } from '../../bytes/paging/pager.ts';
import { PREFETCH_GROUP } from '../../bytes/paging/prefetch.ts';
import type { StateMachine } from '../state-machine.ts';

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
    const kind = bytes[start + 4];
    const body = start + (kind === Kind.query ? FRAME_HEADER_BYTES : WRITE_HEADER_BYTES);
    start += 4 + view.getUint32(start, true);
    if ((kind === Kind.query || kind === Kind.command) && body < start && start <= end)
      bounds.push(body, start);
  }
  pager.prefetch(() => {
    for (let i = 0; i < bounds.length; i += 2) machine.prefetch?.(bytes, bounds[i]!, bounds[i + 1]!);
  });
  return start;
}
