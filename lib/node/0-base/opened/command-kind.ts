import { nonEmptyCommandStart } from '../../../../protocol/client/write-frame.ts';
import { msgpackEnd } from '../../../bytes/msgpack-in-place.ts';
import { NamespaceReader } from '../../../bytes/namespace-reader.ts';

/** A prime, so that the remainder of a hash depends on all of its bytes. */
export const COMMAND_KINDS = 1021;
const MAX_NAME_BYTES = 64;
const [FIXMAP, FIXARRAY] = [0x80, 0x90];
const [BRACE, BRACKET, COMMA] = [0x7b, 0x5b, 0x2c];

const namespaces = new NamespaceReader();

/**
 * Returns a number below `COMMAND_KINDS` that is equal for write frames with the same operation. The engine does not
 * know the format of a machine's commands, so this is a heuristic, and must only influence performance.
 */
export function commandKind(bytes: Uint8Array, frameStart: number, frameEnd: number): number {
  const outer = nonEmptyCommandStart(bytes, frameStart, frameEnd);
  if (outer < 0) return 0;
  const start = Math.max(outer, namespaces.read(bytes, outer, frameEnd));
  const end = Math.max(start + 1, nameEnd(bytes, start, Math.min(frameEnd, start + MAX_NAME_BYTES)));
  let hash = 1;
  for (let at = start; at < end; at++) hash = (Math.imul(hash, 257) + bytes[at]!) & 0x3fffffff;
  return hash % COMMAND_KINDS;
}

/**
 * Returns the end of the part of a command that usually names its operation: the first element or field in msgpack or
 * JSON, and otherwise the first byte. The result is negative if that part does not end before `end`.
 */
function nameEnd(bytes: Uint8Array, start: number, end: number): number {
  const first = bytes[start]!;
  if ((first & 0xf0) === FIXARRAY)
    return bytes[start + 1]! < FIXMAP ? Math.min(start + 2, end) : msgpackEnd(bytes, start + 1, end, 0);
  if ((first & 0xf0) === FIXMAP) {
    const keyEnd = msgpackEnd(bytes, start + 1, end, 0);
    return keyEnd < 0 ? keyEnd : msgpackEnd(bytes, keyEnd, end, 0);
  }
  let at = start + 1;
  if (first === BRACE || first === BRACKET) while (at < end && bytes[at] !== COMMA) at++;
  return at;
}
