import { readU16, readU32 } from '../../../protocol/byte-writer.ts';
import { frameKind } from '../../../protocol/client/client-frame.ts';
import { Kind, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import { dropsNamespace } from '../../bytes/namespace-reader.ts';

/** Returns where the first of the write frames in `bytes[start, end)` begins that drops a namespace; `end` if none does. */
export function nextDrop(bytes: Uint8Array, start: number, end: number): number {
  for (let at = start, next: number; at < end; at = next) {
    next = at + 4 + readU32(bytes, at);
    const kind = frameKind(bytes, at);
    if (kind !== Kind.command && kind !== Kind.keyedCommand) continue;
    const body = at + WRITE_HEADER_BYTES;
    if (dropsNamespace(bytes, kind === Kind.command ? body : body + 2 + readU16(bytes, body), next))
      return at;
  }
  return end;
}
