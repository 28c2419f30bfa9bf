import { createHash, randomUUID } from 'node:crypto';
import { parsePlace } from './layout.ts';

/* Other systems store the keys of steps, so the way they are derived here must never change. */

/** The longest idempotency key that payment services take. */
const MAX_KEY_LENGTH = 255;
/** The length in hexadecimal digits. A nonce only has to differ among runs with the same workflow and id. */
const NONCE_LENGTH = 12;

export function randomNonce(): string {
  return randomUUID().slice(-NONCE_LENGTH);
}

/**
 * Derives the nonce for a start that a restore can repeat, such as that of a child, so that its steps get the
 * same keys again.
 */
export function derivedNonce(...parts: readonly (string | number)[]): string {
  return createHash('sha256').update(JSON.stringify(parts)).digest('hex').slice(0, NONCE_LENGTH);
}

/** Returns the idempotency key of a step. */
export function stepKey(workflow: string, id: string, nonce: string, place: string): string {
  const { round, count, name } = parsePlace(place);
  const numbers = round > 0 ? `/${count}/${round}` : count > 0 ? `/${count}` : '';
  const key = `${encodeURIComponent(workflow)}/${encodeURIComponent(id)}/${encodeURIComponent(name)}${numbers}@${nonce}`;
  return key.length <= MAX_KEY_LENGTH ? key : createHash('sha256').update(key).digest('hex');
}

/** Returns a UUID in the form of version 4. It derives from the key of a step, so it is the same after a restore. */
export function uuidOf(key: string): string {
  const hex = createHash('sha256').update(key).digest('hex');
  return hex.replace(/^(.{8})(.{4})(.{3})(.{3})(.{12}).*/, '$1-$2-4$3-8$4-$5');
}
