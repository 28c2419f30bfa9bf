import { ByteWriter, copyOf, readU16, readU32 } from '../../../protocol/byte-writer.ts';
import { frameKind } from '../../../protocol/client/client-frame.ts';
import { KEY_LENGTH_BYTES } from '../../../protocol/client/write-frame.ts';
import { FRAME_HEADER_BYTES, Kind, Limits, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import { badArgument } from '../../../protocol/errors.ts';
import { isWellFormed } from '../../../protocol/msgpack/encodable.ts';
import { unwritable } from './call-errors.ts';

/**
 * Returns the error for a body that is not bytes. Any other value with a length would be sent as some bytes, and a
 * value without one would spoil the frames of other calls.
 */
export function notBytes(what: string, given: unknown): TypeError {
  return badArgument(
    new TypeError(`a ${what} must be a Uint8Array, not ${given === null ? 'null' : typeof given}`),
  );
}

const SCRATCH_BYTES = 256;
/** Null while it is in use: writing a body may run a getter that makes another call. */
let scratch: ByteWriter | null = null;

/** Returns the bytes of a body that is needed before its frame is written. */
export function encodeBody(writeBody: (out: ByteWriter) => void): Uint8Array {
  const out = scratch ?? new ByteWriter(SCRATCH_BYTES);
  scratch = null;
  out.position = 0;
  try {
    writeBody(out);
  } catch (error) {
    throw unwritable(error);
  }
  if (out.buffer.length === SCRATCH_BYTES) scratch = out;
  return copyOf(out.buffer, 0, out.position);
}

/** Writes the idempotency key, which precedes the body of a command. */
export function writeKey(out: ByteWriter, key: string): void {
  if (typeof key !== 'string')
    throw badArgument(new TypeError(`an idempotency key must be a string, not ${typeof key}`));
  if (writeAsciiKey(out, key)) return;
  if (!isWellFormed(key))
    throw badArgument(
      new TypeError('an idempotency key must be well-formed Unicode: it contains half a surrogate pair'),
    );
  const bytes = Buffer.from(key);
  if (bytes.length === 0 || bytes.length > Limits.maxIdempotencyKeyBytes) {
    throw badArgument(
      new RangeError(
        `an idempotency key must have 1 to ${Limits.maxIdempotencyKeyBytes} bytes, not ${bytes.length}`,
      ),
    );
  }
  out.u16(bytes.length).bytes(bytes);
}

/** Writes the usual kind of key without a temporary buffer. Returns false, and adds nothing, for any other. */
function writeAsciiKey(out: ByteWriter, key: string): boolean {
  const { length } = key;
  if (length === 0 || length > Limits.maxIdempotencyKeyBytes) return false;
  out.ensure(KEY_LENGTH_BYTES + length);
  const { buffer, position } = out;
  for (let i = 0; i < length; i++) {
    const code = key.charCodeAt(i);
    if (code > 0x7f) return false;
    buffer[position + KEY_LENGTH_BYTES + i] = code;
  }
  out.u16(length).position += length;
  return true;
}

type Describe = (body: Uint8Array) => string;

const descriptions = new WeakMap<object, Describe>();

/**
 * Lets a decoder word its error with the request. Calls share their decoders, so a decoder does not know its request, and a
 * closure for each call would slow the calls that succeed.
 */
export function describedByRequest(error: Error, describe: Describe): Error {
  descriptions.set(error, describe);
  return error;
}

/** Completes an error of `describedByRequest`, given the frame of its call at `at`. Returns any error. */
export function withRequest(error: unknown, bytes: Uint8Array, at: number): unknown {
  const describe = descriptions.get(error as object);
  if (describe === undefined) return error;
  const kind = frameKind(bytes, at);
  let start = at + (kind === Kind.query ? FRAME_HEADER_BYTES : WRITE_HEADER_BYTES);
  if (kind === Kind.keyedCommand) start += KEY_LENGTH_BYTES + readU16(bytes, start);
  try {
    (error as Error).message = describe(bytes.subarray(start, at + 4 + readU32(bytes, at)));
  } catch {
    // The general message is still true.
  }
  return error;
}
