import { copyOf } from '../../../protocol/byte-writer.ts';
import { Encoded } from '../../../protocol/msgpack/encoded.ts';
import { isContainer, skipValue } from '../../../protocol/msgpack/msgpack-scan.ts';
import { headerBytes, mapLength } from '../../bytes/msgpack-in-place.ts';
import { decodeOrKeep } from '../../machine/shared/answer-value.ts';

/** Smaller records are simply decoded. */
const MAX_DECODED_BYTES = 4096;

/**
 * Decodes an entry of a workflow's map for an interface that only shows it. A large input, result or value stays
 * `Encoded`, so that a few readers cannot exhaust the heap of a node.
 */
export function shownRecord(stored: Uint8Array, isInput: boolean): unknown {
  const { length } = stored;
  if (length <= MAX_DECODED_BYTES || !isContainer(stored[0]!)) return decodeOrKeep(stored, 0, length);
  const bytes = copyOf(stored);
  if (isInput) return new Encoded(bytes);
  if (mapLength(bytes, 0, length) < 0 || skipValue(bytes, 0, length) !== length)
    return decodeOrKeep(bytes, 0, length);
  const members: [string, unknown][] = [];
  for (let at = headerBytes(bytes[0]!); at < length;) {
    const start = skipValue(bytes, at, length);
    const name = String(decodeOrKeep(bytes, at, start));
    at = skipValue(bytes, start, length);
    const isKept = (name === 'value' || name === 'result') && isContainer(bytes[start]!);
    members.push([name, isKept ? new Encoded(bytes, start, at) : decodeOrKeep(bytes, start, at)]);
  }
  return Object.fromEntries(members);
}
