import { Status } from '../../../../protocol/constants.ts';
import { bytesOf, copyWords } from '../../../bytes/short-copy.ts';

/*
 * What is stored for one idempotency key, in memory and in snapshots:
 *
 * | timeMs u56 | status u8 | bodyBytes u32 | keyBytes u8 | digestBytes u8 | key … | digest … | body, if it is short … |
 */
const STATUS = 7;
const BODY_BYTES = 8;
const KEY_BYTES = 12;
const DIGEST_BYTES = 13;
export const KEY_AT = 14;

/** A short response is part of the record, and lasts as long as its key. Refusals may be longer, because they have a text. */
const MAX_SHORT_RESULT_BYTES = 64;
const MAX_SHORT_REFUSAL_BYTES = 256;
/** The cost of a key in addition to its own bytes and its response, in the bytes that count against `maxKeyBytes`. */
export const KEY_OVERHEAD_BYTES = 128;

/** The outcome of a command that carried an idempotency key. */
export interface KeyedAnswer {
  /** Cluster time of execution. */
  readonly timeMs: number;
  readonly status: number;
  /** See `command-digest.ts`. */
  readonly digest: Uint8Array;
  readonly key: Uint8Array;
  /** Null if the response has been dropped. */
  readonly body: Uint8Array | null;
}

/** An outcome to be stored, whose key and response are still in their frames. */
export interface NewAnswer {
  readonly timeMs: number;
  readonly status: number;
  readonly digest: DataView;
  readonly key: DataView;
  readonly keyAt: number;
  readonly keyBytes: number;
  readonly body: DataView;
  readonly bodyAt: number;
  readonly bodyBytes: number;
}

export function isShort(status: number, bodyBytes: number): boolean {
  return bodyBytes <= (status === Status.ok ? MAX_SHORT_RESULT_BYTES : MAX_SHORT_REFUSAL_BYTES);
}

export function recordBytesOf({ status, digest, keyBytes, bodyBytes }: NewAnswer): number {
  return KEY_AT + keyBytes + digest.byteLength + (isShort(status, bodyBytes) ? bodyBytes : 0);
}

export function writeRecord(answer: NewAnswer, view: DataView, at: number): void {
  const { timeMs, status, digest, keyAt, keyBytes, bodyAt, bodyBytes } = answer;
  const digestBytes = digest.byteLength;
  view.setUint32(at, timeMs, true);
  view.setInt32(at + 4, (timeMs / 2 ** 32) | (status << 24), true);
  view.setUint32(at + BODY_BYTES, bodyBytes, true);
  view.setUint8(at + KEY_BYTES, keyBytes);
  view.setUint8(at + DIGEST_BYTES, digestBytes);
  copyWords(answer.key, keyAt, keyAt + keyBytes, view, (at += KEY_AT));
  copyWords(digest, 0, digestBytes, view, (at += keyBytes));
  if (isShort(status, bodyBytes)) copyWords(answer.body, bodyAt, bodyAt + bodyBytes, view, at + digestBytes);
}

/** Returns a copy of a record. `longBody` may access other slabs. */
export function readRecord(
  view: DataView,
  at: number,
  longBody: (bytes: number) => Uint8Array | null,
): KeyedAnswer {
  const record = Buffer.from(bytesOf(view, at, at + recordBytesAt(view, at)));
  const digestAt = KEY_AT + record[KEY_BYTES]!;
  const bodyAt = digestAt + record[DIGEST_BYTES]!;
  const longBytes = longBytesAt(view, at);
  return {
    timeMs: timeAt(view, at),
    status: record[STATUS]!,
    key: record.subarray(KEY_AT, digestAt),
    digest: record.subarray(digestAt, bodyAt),
    body: longBytes === 0 ? record.subarray(bodyAt) : longBody(longBytes),
  };
}

export function timeAt(view: DataView, at: number): number {
  return view.getUint32(at, true) + (view.getInt32(at + 4, true) & 0xff_ffff) * 2 ** 32;
}

export function keyBytesAt(view: DataView, at: number): number {
  return view.getUint8(at + KEY_BYTES);
}

/** Returns the size of the response if it is stored outside the record, and otherwise 0. */
export function longBytesAt(view: DataView, at: number): number {
  const bodyBytes = view.getUint32(at + BODY_BYTES, true);
  return isShort(view.getUint8(at + STATUS), bodyBytes) ? 0 : bodyBytes;
}

export function recordBytesAt(view: DataView, at: number): number {
  const shortBytes = view.getUint32(at + BODY_BYTES, true) - longBytesAt(view, at);
  return KEY_AT + keyBytesAt(view, at) + view.getUint8(at + DIGEST_BYTES) + shortBytes;
}

export function costAt(view: DataView, at: number): number {
  return keyBytesAt(view, at) + view.getUint32(at + BODY_BYTES, true) + KEY_OVERHEAD_BYTES;
}

export function hasKey(view: DataView, at: number, key: DataView, start: number, end: number): boolean {
  if (keyBytesAt(view, at) !== end - start) return false;
  // Neighbouring keys often differ only at their ends.
  for (let i = end - start - 1; i >= 0; i--)
    if (view.getUint8(at + KEY_AT + i) !== key.getUint8(start + i)) return false;
  return true;
}
