import { createHash } from 'node:crypto';
import { DEFAULT_NAMESPACE } from '../../../../protocol/namespaces.ts';

/*
 * An idempotency key does not show its namespace. Below `KEY_RETENTION_LEVEL`, its digest therefore ends with a tag:
 * `| SHA-256 of the command, cut to 22 bytes | MARK u32 | owner u48 |`. Snapshots keep their format that way.
 */

/** Owns the keys of the namespace `default`, and all that were used below `KEY_OWNER_LEVEL`. */
export const NO_OWNER = 0;

/** How much of a digest is the same with and without a tag. */
export const UNTAGGED_BYTES = 22;
const MARK_AT = UNTAGGED_BYTES;
const OWNER_AT = 26;
const OWNER_BYTES = 6;
const MARK = 0x6e73_6b01;

/** Spares each keyed command a call of SHA-256. */
const knownOwners = new Map<string, number>();
const MAX_KNOWN_OWNERS = 4096;

/** Returns the number that stands for a namespace. */
export function ownerOf(namespace: string): number {
  if (namespace === DEFAULT_NAMESPACE) return NO_OWNER;
  let owner = knownOwners.get(namespace);
  if (owner === undefined) {
    if (knownOwners.size === MAX_KNOWN_OWNERS) knownOwners.clear();
    owner = createHash('sha256').update(namespace).digest().readUIntBE(0, OWNER_BYTES);
    knownOwners.set(namespace, owner);
  }
  return owner;
}

/** Returns a digest with the tag of `owner`. */
export function withOwner(digest: Uint8Array, owner: number): Uint8Array {
  if (owner === NO_OWNER) return digest;
  const tagged = Buffer.from(digest);
  tagged.writeUInt32BE(MARK, MARK_AT);
  tagged.writeUIntBE(owner, OWNER_AT, OWNER_BYTES);
  return tagged;
}

export function ownerIn(digest: Uint8Array): number {
  const bytes = Buffer.from(digest.buffer, digest.byteOffset, digest.length);
  return bytes.readUInt32BE(MARK_AT) === MARK ? bytes.readUIntBE(OWNER_AT, OWNER_BYTES) : NO_OWNER;
}
