import { createHash } from 'node:crypto';
import { viewOf } from '../../../../protocol/byte-writer.ts';
import { DIGEST_BYTES } from '../receipt.ts';
import { UNTAGGED_BYTES } from './key-owners.ts';

/*
 * A key is stored with a digest of its command, so that its use for another command can be refused. The digest never
 * decides whether a command runs: the key alone does. Its length tells its kind:
 *
 * | bytes | content |
 * |---|---|
 * | 8 | the fingerprint of a short command, from `KEY_RETENTION_LEVEL` on |
 * | 32 | SHA-256, or `ANY_ATTEMPT` |
 * | 40 | below that level: the same with the tag of its owner, and the key's number u64 |
 */
const FINGERPRINT_BYTES = 8;
/** For a short command, the call of SHA-256 costs several times as much as applying the command. */
export const MAX_FINGERPRINTED_BYTES = 1024;

/** The digest of all commands for which `StateMachine.isAttempt` holds. */
export const ANY_ATTEMPT: Uint8Array = new Uint8Array(DIGEST_BYTES);

const fingerprint = new Uint8Array(FINGERPRINT_BYTES);
const fingerprintView = viewOf(fingerprint);

export function sha256Of(bytes: Uint8Array, start: number, end: number): Uint8Array {
  return createHash('sha256').update(bytes.subarray(start, end)).digest();
}

/** Returns what `isSameCommand` can compare with a stored digest of any kind: SHA-256, and then the fingerprint. */
export function digestsOf(bytes: Uint8Array, start: number, end: number): Uint8Array {
  const sha256 = sha256Of(bytes, start, end);
  if (end - start > MAX_FINGERPRINTED_BYTES) return sha256;
  fingerprintOf(viewOf(bytes), start, end);
  return Buffer.concat([sha256, fingerprint]);
}

export function isSameCommand(stored: Uint8Array, digests: Uint8Array): boolean {
  if (stored.length === FINGERPRINT_BYTES)
    return Buffer.compare(stored, digests.subarray(DIGEST_BYTES)) === 0;
  return Buffer.compare(stored.subarray(0, UNTAGGED_BYTES), digests.subarray(0, UNTAGGED_BYTES)) === 0;
}

/**
 * Returns 64 bits that are valid until the next call. It uses the rounds of HalfSipHash without a key: one for each word,
 * and three for each half of the result. Snapshots store the result, so the way to compute it must never change.
 */
export function fingerprintOf(view: DataView, start: number, end: number): DataView {
  const words = (end - start) >>> 2;
  let last = (end - start) << 24;
  for (let at = start + 4 * words, shift = 0; at < end; at++, shift += 8) last |= view.getUint8(at) << shift;
  let a = 0;
  let b = 0xee;
  let c = 0x6c796765;
  let d = 0x74656462;
  for (let round = 0; round < words + 7; round++) {
    let word = 0;
    if (round < words) word = view.getInt32(start + 4 * round, true);
    else if (round === words) word = last;
    else if (round === words + 1) c ^= 0xee;
    else if (round === words + 4) {
      fingerprintView.setInt32(0, b ^ d, true);
      b ^= 0xdd;
    }
    d ^= word;
    a = (a + b) | 0;
    b = rotated(b, 5) ^ a;
    c = (c + d) | 0;
    d = rotated(d, 8) ^ c;
    a = (rotated(a, 16) + d) | 0;
    d = rotated(d, 7) ^ a;
    c = (c + b) | 0;
    b = rotated(b, 13) ^ c;
    c = rotated(c, 16);
    a ^= word;
  }
  fingerprintView.setInt32(4, b ^ d, true);
  return fingerprintView;
}

function rotated(word: number, bits: number): number {
  return (word << bits) | (word >>> (32 - bits));
}
