import { Buffer } from 'node:buffer';
import { copyOf, SMALL_BYTES } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { CordwoodError, errorCodeOfStatus } from '../../../protocol/errors.ts';
import { decodeGeneral, decodeValue } from '../../../protocol/msgpack/msgpack-decode.ts';
import { MAX_RESPONSE_DEPTH } from '../../../protocol/msgpack/msgpack-scan.ts';
import { readPlain } from '../../../protocol/msgpack/plain-reader.ts';
import { splitReason } from '../../../protocol/refusal-reason.ts';
import { sentenceOf } from './refusals.ts';

/* Decodes the answers of machines: results become values, and failures become errors. */

/**
 * Decodes any machine's answer to `send` and `ask`: returns the value if the status is `ok`, and throws an error
 * otherwise.
 */
export function decodeAnswerValue(status: number, bytes: Uint8Array, start: number, end: number): unknown {
  if (status !== Status.ok) throw machineError(status, bytes, start, end);
  return start === end ? undefined : decodeOrKeep(bytes, start, end);
}

/**
 * Like `decodePlain`, but binary values are Buffers. On the wire a Buffer and a `Uint8Array` are the same, and only a
 * Buffer serves those who stored either: `toString('base64')` of a `Uint8Array` gives `71,73,70` without an error.
 */
export function decodeOrKeep(bytes: Uint8Array, start: number, end: number): unknown {
  const plain = readPlain(bytes, start, end, MAX_RESPONSE_DEPTH, copyToBuffer);
  if (plain !== undefined) return plain;
  try {
    return withBuffers(decodeGeneral(bytes, start, end, MAX_RESPONSE_DEPTH));
  } catch (cause) {
    throw undecodable(cause, copyOf(bytes, start, end));
  }
}

/** V8 keeps a short array on its heap until its `buffer` is read. That costs an allocation, so this does not use `Buffer.from(copy.buffer)`. */
function copyToBuffer(bytes: Uint8Array, start: number, end: number): Buffer {
  const copy = Buffer.alloc(end - start);
  if (end - start > SMALL_BYTES) copy.set(bytes.subarray(start, end));
  else for (let i = start; i < end; i++) copy[i - start] = bytes[i]!;
  return copy;
}

/** Changes arrays and maps in place. The Buffers are views, so no bytes are copied. */
function withBuffers(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (ArrayBuffer.isView(value)) return Buffer.from(value.buffer, value.byteOffset, value.byteLength);
  const holder = value as Record<string, unknown>;
  if (Array.isArray(value)) for (let i = 0; i < value.length; i++) value[i] = withBuffers(value[i]);
  else for (const key in holder) if (typeof holder[key] === 'object') holder[key] = withBuffers(holder[key]);
  return value;
}

/** Like `decodeValue`, but an error contains the bytes, because the caller of a pop has no other way to get them. */
export function decodePlain(bytes: Uint8Array, start: number, end: number): unknown {
  try {
    return decodeValue(bytes, start, end, MAX_RESPONSE_DEPTH);
  } catch (cause) {
    throw undecodable(cause, copyOf(bytes, start, end));
  }
}

function undecodable(cause: unknown, encoded: Uint8Array): CordwoodError {
  const message = `the answer cannot be decoded: ${(cause as Error).message}`;
  return new CordwoodError('PROTOCOL_ERROR', message, { encoded, cause });
}

/**
 * Returns the error for a status that is not a result. After such an error, the machine has changed nothing. `notFound`
 * is the message if something does not exist and the machine has sent no text.
 */
export function machineError(
  status: number,
  bytes: Uint8Array,
  start: number,
  end: number,
  notFound = 'the requested item does not exist',
): CordwoodError {
  const code = errorCodeOfStatus(status);
  if (code === undefined)
    return new CordwoodError('PROTOCOL_ERROR', `the machine answered with status ${status}`);
  const body = bodyOf(bytes, start, end);
  const refusal = status === Status.badCommand && typeof body === 'string' ? splitReason(body) : undefined;
  const message = sentenceOf(refusal?.message ?? body) ?? defaultText(status, notFound);
  return new CordwoodError(code, message, { reason: refusal?.reason });
}

function bodyOf(bytes: Uint8Array, start: number, end: number): unknown {
  try {
    return decodeValue(bytes, start, end);
  } catch {
    return undefined;
  }
}

function defaultText(status: number, notFound: string): string {
  if (status === Status.notFound) return notFound;
  if (status === Status.conflict)
    return 'a precondition of the command no longer holds: read the current data before you retry';
  return status === Status.limit
    ? 'the request would exceed a limit of the state machine'
    : 'the state machine does not recognise this command';
}
