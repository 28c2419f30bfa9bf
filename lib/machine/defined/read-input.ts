import { ExtensionCodec } from '@msgpack/msgpack';
import { copyOf } from '../../../protocol/byte-writer.ts';
import { Limits } from '../../../protocol/constants.ts';
import { LibraryDecoder, objectOf } from '../../../protocol/msgpack/index-keys.ts';
import { lastScan, Scan } from '../../../protocol/msgpack/msgpack-scan.ts';
import { ownBytes } from '../../../protocol/msgpack/msgpack-decode.ts';
import { msgpackEnd } from '../../bytes/msgpack-in-place.ts';
import { CommandError } from '../faults/command-error.ts';
import { isDate, isPlainObject, timeOf } from '../../../protocol/msgpack/encodable.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { readPlain } from '../../../protocol/msgpack/plain-reader.ts';

/**
 * Decodes a command or query for a defined machine, which may keep any part of it. Without `keepsMarks`, a long text
 * loses a leading byte order mark, as in old log entries.
 *
 * @throws CommandError if `bytes[start, end)` are not one msgpack value that a state can hold
 */
export function readInput(bytes: Uint8Array, start: number, end: number, keepsMarks = true): unknown {
  const plain = readPlain(bytes, start, end);
  if (plain !== undefined) return plain;
  try {
    // Check the depth first: a value that is nested too deeply for the encoder must not get into the state.
    if (msgpackEnd(bytes, start, end, Limits.maxValueDepth) !== end) throw new RangeError();
    const scan = lastScan();
    // A copy, because decoded binary values are views, and the machine may keep them.
    const copy = copyOf(bytes, start, end);
    if ((scan & Scan.wideInteger) === 0 || !holdsInexact(decodeValue(copy))) {
      const input = inputs.decode(copy);
      // The library's decoder has validated the input as it always did, but it drops byte order marks, so
      // decode again.
      if (keepsMarks && (scan & Scan.byteOrderMark) !== 0) return withNumbers(decodeValue(copy));
      return (scan & Scan.binary) === 0 ? input : ownBytes(input);
    }
  } catch {
    throw new CommandError('Not one msgpack value.');
  }
  throw new CommandError('A whole number in it is too large for a JavaScript number: send it as text.');
}

/** Refuses timestamps that a Date cannot hold, because they could be neither returned nor stored in a state. */
class InputCodec extends ExtensionCodec {
  override decode(data: Uint8Array, type: number, context: undefined): unknown {
    const value = super.decode(data, type, context);
    if (isDate(value) && Number.isNaN(timeOf(value))) throw new RangeError('no Date can hold this time');
    return value;
  }
}

const inputs = new LibraryDecoder({ extensionCodec: new InputCodec() });

/** Whether a decoded value contains an integer that no number represents exactly. Two ids could then become equal. */
function holdsInexact(value: unknown): boolean {
  if (typeof value === 'bigint') return BigInt(Number(value)) !== value;
  if (Array.isArray(value)) return value.some(holdsInexact);
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return false;
  return Object.values(value).some(holdsInexact);
}

/** Replaces each bigint in a decoded value by a number. */
function withNumbers(value: unknown): unknown {
  if (typeof value === 'bigint') return Number(value);
  if (Array.isArray(value)) return value.map(withNumbers);
  if (!isPlainObject(value)) return value;
  return objectOf(Object.entries(value).map(([key, item]) => [key, withNumbers(item)]));
}
