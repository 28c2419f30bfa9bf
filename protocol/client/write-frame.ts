import { ByteWriter, readU16, readU32 } from '../byte-writer.ts';
import { Kind, Limits, WRITE_HEADER_BYTES } from '../constants.ts';

/*
 * The layout of a write frame. Its bytes are the same when a client sends it, in the log, and on every replica.
 *
 * offset  0        4      5       6          8           12       16        24    32
 *         | length | kind | flags | distance | requestId | window | session | seq | body …
 * bytes   4        1      1       2          4           4        8         8
 *
 * length    the number of bytes after this field
 * distance  `seq` − the sequence number of an ordered command's predecessor; 0 if the command is unordered
 * window    `seq` − the lowest sequence number whose response the client still awaits
 *
 * kind            body
 * command         | command …
 * keyedCommand    | keyBytes u16 | key … | command …
 * receipt         | keyBytes u16 | key … | SHA-256 of the request | response …
 *
 * All other frames between a client and a node also begin with the first 12 bytes. Integers are little-endian.
 *
 * Permissions, the audit log and the state machine all locate the key and the command with this file. If they disagreed, a
 * client could have one command checked and another one applied.
 */

export const LENGTH_BYTES = 4;
export const KIND_AT = 4;
export const FLAGS_AT = 5;
export const DISTANCE_AT = 6;
export const REQUEST_ID_AT = 8;
export const WINDOW_AT = 12;
export const SESSION_AT = 16;
/** The upper 32 bits of `session`, for comparisons that avoid 64-bit arithmetic. */
export const SESSION_HIGH_AT = 20;
export const SEQ_AT = 24;
/** The upper 32 bits of `seq`. */
export const SEQ_HIGH_AT = 28;
/** The size of the field `keyBytes`. */
export const KEY_LENGTH_BYTES = 2;

// Only nodes create frames of these three kinds. A client that sends one gets `unsupported`.

/** Reduces the space that evicted idempotency keys occupy. */
export const TRIM_KEYS_KIND = 0x1d;
/** Gives up data that no node can read. */
export const DISCARD_KIND = 0x1e;
/** Records the response to an admin request under an idempotency key. */
export const RECEIPT_KIND = 0x1f;

/** Returns the end of the frame at `at`, according to its length field. It does not check that the frame is complete. */
export function frameEnd(bytes: Uint8Array, at: number): number {
  return at + LENGTH_BYTES + readU32(bytes, at);
}

/** Like `frameEnd`, for the loops that apply commands: a `DataView` reads the length in one step. */
export function frameEndInView(view: DataView, at: number): number {
  return at + LENGTH_BYTES + view.getUint32(at, true);
}

/** Whether frames of this kind carry a command of the state machine. */
export function isCommandKind(kind: number): boolean {
  return kind === Kind.command || kind === Kind.keyedCommand;
}

/**
 * Returns the end of the idempotency key with which the body `bytes[body, end)` begins; −1 if the key is empty, too long
 * or truncated.
 */
export function keyEnd(bytes: Uint8Array, body: number, end: number): number {
  const keyBytes = end - body < KEY_LENGTH_BYTES ? 0 : readU16(bytes, body);
  const after = body + KEY_LENGTH_BYTES + keyBytes;
  return keyBytes === 0 || keyBytes > Limits.maxIdempotencyKeyBytes || after > end ? -1 : after;
}

/**
 * Returns where the command begins in the frame `bytes[at, end)`, which is `end` for an empty command. Returns −1 if the
 * frame is of another kind, or its key is malformed.
 */
export function commandStart(bytes: Uint8Array, at: number, end: number): number {
  const kind = bytes[at + KIND_AT];
  if (kind === Kind.command) return at + WRITE_HEADER_BYTES;
  return kind === Kind.keyedCommand ? keyEnd(bytes, at + WRITE_HEADER_BYTES, end) : -1;
}

/** Like `commandStart`, but also −1 for an empty command, so the caller may read the command's first byte. */
export function nonEmptyCommandStart(bytes: Uint8Array, at: number, end: number): number {
  const start = commandStart(bytes, at, end);
  return start < end ? start : -1;
}

/** Returns a view of the idempotency key of the frame at `at`; null unless it is a `keyedCommand` with a valid key. */
export function keyOf(bytes: Uint8Array, at: number): Uint8Array | null {
  if (bytes[at + KIND_AT] !== Kind.keyedCommand) return null;
  const body = at + WRITE_HEADER_BYTES;
  const end = keyEnd(bytes, body, frameEnd(bytes, at));
  return end < 0 ? null : bytes.subarray(body + KEY_LENGTH_BYTES, end);
}

/** Returns a write frame that a node creates itself. All fields of its header but `length` and `kind` are 0. */
export function encodeOwnWrite(kind: number, writeBody?: (out: ByteWriter) => unknown): Uint8Array {
  const out = new ByteWriter(256).bytes(new Uint8Array(WRITE_HEADER_BYTES));
  out.buffer[KIND_AT] = kind;
  writeBody?.(out);
  out.patchU32(0, out.position - LENGTH_BYTES);
  return out.take();
}
