import { copyOf } from '../../../protocol/byte-writer.ts';
import { Limits } from '../../../protocol/constants.ts';
import { lastScan, Scan } from '../../../protocol/msgpack/msgpack-scan.ts';
import { ownBytes } from '../../../protocol/msgpack/msgpack-decode.ts';
import { msgpackEnd } from '../../bytes/msgpack-in-place.ts';
import { CommandError } from './command-error.ts';
import { readPlain } from './read-plain.ts';
import { decodeInput, InexactError } from './saved-state.ts';

/**
 * Decodes a command or query for a defined machine, which may keep any part of it.
 *
 * @throws CommandError if `bytes[start, end)` are not one msgpack value that a state can hold
 */
export function readInput(bytes: Uint8Array, start: number, end: number): unknown {
  const plain = readPlain(Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start), 0, end - start);
  if (plain !== undefined) return plain;
  try {
    // Check the depth first: a value that is nested too deeply for the encoder must not get into the state.
    if (msgpackEnd(bytes, start, end, Limits.maxValueDepth) !== end) throw new RangeError();
    const scan = lastScan();
    // A copy, because decoded binary values are views, and the machine may keep them.
    const input = decodeInput(copyOf(bytes, start, end), (scan & Scan.wideInteger) !== 0);
    return (scan & Scan.binary) === 0 ? input : ownBytes(input);
  } catch (error) {
    throw new CommandError(error instanceof InexactError ? error.message : 'Not one msgpack value.');
  }
}
