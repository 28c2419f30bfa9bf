import { commandStart, frameEnd } from '../../../protocol/client/write-frame.ts';
import { dropsNamespace } from '../../bytes/namespace-reader.ts';

/** Returns the offset of the first write frame in `bytes[start, end)` that drops a namespace; `end` if none does. */
export function nextDrop(bytes: Uint8Array, start: number, end: number): number {
  for (let at = start, next: number; at < end; at = next) {
    next = frameEnd(bytes, at);
    const command = commandStart(bytes, at, next);
    if (command >= 0 && dropsNamespace(bytes, command, next)) return at;
  }
  return end;
}
