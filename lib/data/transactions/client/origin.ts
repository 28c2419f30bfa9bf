import { createHash } from 'node:crypto';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { unorderedChecksum } from '../../../bytes/unordered-checksum.ts';
import type { Runtime } from '../../../util/runtime.ts';
import type { Step } from './steps.ts';

/** If a transaction has more targets than this, none is recorded. */
const MAX_TARGETS = 32;

/**
 * Identifies the call that committed a transaction, and roughly what it was about. The cluster remembers it
 * with the idempotency key and returns it to each retry, which can then tell that it is a retry, and
 * sometimes that the key was reused.
 *
 * Comparing the commit's bytes would not work: a function may use clocks and random numbers, and find other
 * data than the first time.
 */
export type Origin = readonly [
  nonce: number,
  /** A hash of the caller's `fingerprint`. */
  fingerprint: number | null,
  /** A hash of what determines the changes: the function's source, or the conditions of a request. */
  cause: number,
  /** A hash of the changes, if the request alone determines them. */
  changes: number | null,
  /** A hash of each key, counter, stack and queue that was read or changed. Empty if that is not known. */
  targets: readonly number[],
  /** Present if the result is null. The stored answer has nil both for that and for no result. */
  returnsNull?: true,
];

export function nonceOf(runtime: Runtime): number {
  return runtime.random() * 2 ** 20 + (runtime.random() >>> 12);
}

export function hashOf(content: string | Uint8Array): number {
  return createHash('sha256').update(content).digest().readUIntBE(0, 6);
}

/** A closure is a new function each time, but mostly with the source of the last one. */
let lastSource = { text: '', hash: 0 };

export function sourceHashOf(work: object): number {
  const text = Function.prototype.toString.call(work);
  if (text !== lastSource.text) lastSource = { text, hash: hashOf(text) };
  return lastSource.hash;
}

/**
 * Ignores the order of properties, which may differ in a retry. A false `KEY_REUSED` would make the sender
 * use a new key, and commit twice.
 */
export function fingerprintOf(value: unknown): number {
  const bytes = encodeValue(value);
  return unorderedChecksum(bytes, 0, bytes.length);
}

export function targetsOf(steps: readonly Step[]): number[] {
  const targets = new Set<number>();
  for (const { operation, fields } of steps) {
    const { keeps } = operation.table;
    targets.add(
      shortHashOf(`${keeps} ${String(fields['name'])} ${keeps === 'maps' ? String(fields['key']) : ''}`),
    );
    if (targets.size > MAX_TARGETS) return [];
  }
  return [...targets];
}

/** FNV-1a. A collision only lets a reused key pass. */
function shortHashOf(text: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  return hash >>> 0;
}

/**
 * Compares the origin that was sent with the one in the answer. Returns whether the answer is that of an earlier call.
 *
 * @throws CordwoodError `KEY_REUSED` if that was another transaction
 */
export function isRepeat(sent: Origin, answered: unknown): boolean {
  if (!Array.isArray(answered) || !Array.isArray(answered[4])) return true;
  const first = answered as unknown as Origin;
  if (first[0] === sent[0]) return false;
  if (!isAnother(sent, first)) return true;
  // A repeat from new code that puts only random keys looks the same. With a new key, it would be committed twice.
  const isCertain = sent[1] !== null && first[1] !== null;
  throw new CordwoodError(
    'KEY_REUSED',
    isCertain
      ? 'the idempotency key belongs to another transaction, which was committed. ' +
          'This transaction has changed nothing: give it a unique key'
      : 'a transaction with this idempotency key was already committed with different ' +
          'data. This call has changed nothing. If it is a retry, the work is already ' +
          'done. Use a new key only if it is a different transaction',
  );
}

/** Returns what the committed function had returned, given the result and the origin in its stored answer. */
export function resultOf(stored: unknown, origin: unknown): unknown {
  return stored ?? (Array.isArray(origin) && origin[5] === true ? null : undefined);
}

function isAnother([, fingerprint, cause, changes, targets]: Origin, first: Origin): boolean {
  if (fingerprint !== null && first[1] !== null) return fingerprint !== first[1];
  if (cause === first[2]) return changes !== null && first[3] !== null && changes !== first[3];
  // A retry may have new conditions or new code, but is unlikely to share no target with the first call.
  return targets.length > 0 && first[4].length > 0 && !targets.some((target) => first[4].includes(target));
}
