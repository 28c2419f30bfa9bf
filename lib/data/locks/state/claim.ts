import { getU64, setU64, viewOf } from '../../../../protocol/byte-writer.ts';
import { MAX_LOCK_NAME_BYTES, MAX_LOCK_OWNER_BYTES } from '../operations.ts';
import type { CommandReader, Slot } from '../../../bytes/command-reader.ts';

/** The head of a claim in the store, see `Claim`. */
export const CLAIM_BYTES = 48;

/** A client's claim to a lock: first it waits, then it holds the lock. One instance is reused for all claims. */
export class Claim {
  /** Revision at which the claim was made. Waiting claims are served in this order. */
  number = 0;
  /** Revision at which it got the lock; 0: it is waiting. */
  token = 0;
  /** When it expires unless it is renewed, on the cluster's clock. */
  endMs = 0;
  /** For how long each renewal is valid. */
  leaseMs = 0;
  /** It gets the lock when fewer than this number of clients hold it. */
  permits = 1;
  /** How long the lock stays locked if the claim expires without having been released. */
  delayMs = 0;
  /** How often new leaders have prolonged it since its last renewal. */
  extensions = 0;
  /** How long it had left when it was last prolonged; 0 before `LockLevel.leaderGaps`. */
  extensionMs = 0;
  /** Whether the claim has expired and only keeps the lock locked for `delayMs`. */
  vanished = false;

  read(page: DataView, at: number): void {
    this.number = getU64(page, at);
    this.token = getU64(page, at + 8);
    this.endMs = getU64(page, at + 16);
    this.leaseMs = page.getUint32(at + 24, true);
    this.permits = page.getUint32(at + 28, true);
    this.delayMs = page.getUint32(at + 32, true);
    this.extensions = page.getUint32(at + 36, true);
    this.vanished = page.getUint32(at + 40, true) === 1;
    this.extensionMs = page.getUint32(at + 44, true);
  }

  write(page: DataView, at: number): void {
    setU64(page, at, this.number);
    setU64(page, at + 8, this.token);
    setU64(page, at + 16, this.endMs);
    page.setUint32(at + 24, this.leaseMs, true);
    page.setUint32(at + 28, this.permits, true);
    page.setUint32(at + 32, this.delayMs, true);
    page.setUint32(at + 36, this.extensions, true);
    page.setUint32(at + 40, this.vanished ? 1 : 0, true);
    page.setUint32(at + 44, this.extensions > 0 ? this.extensionMs : 0, true);
  }
}

/** Space before a key for the time at which its claim expires. */
export const TIME_BYTES = 8;
export const ZERO_IN_NAME = 'The name of a lock must not have a zero character.';

/**
 * The key of a claim: the name of its lock, a zero byte, and its owner. One instance serves all commands, and another
 * one the claims that these commands affect.
 */
export class ClaimKey {
  /** The buffer that contains the key, from `TIME_BYTES` to `end`. */
  readonly bytes: Buffer = Buffer.alloc(TIME_BYTES + MAX_LOCK_NAME_BYTES + 1 + MAX_LOCK_OWNER_BYTES);
  readonly view: DataView = viewOf(this.bytes);
  /** Offset at which the name of the lock ends. */
  nameEnd = 0;
  end = 0;
  /** Hash of the last name. Never 0. */
  nameHash = 0;

  /** Lets a reader copy names and owners straight into this key. Returns their slots. */
  slotsOf(reader: CommandReader): readonly [name: Slot, owner: Slot] {
    const name = reader.slot('name').copyTo(this.bytes, TIME_BYTES);
    return [name, reader.slot('owner').copyTo(this.bytes, name)];
  }

  /**
   * Completes the key that was read. Without an owner, it sorts before all claims to its lock. Returns false if the name
   * is not valid.
   */
  complete(name: Slot, owner: Slot | null): boolean {
    const hasZero = this.#endName(name.end);
    if (owner !== null) this.end = owner.end;
    return !hasZero;
  }

  /** Sets the name to `source[start, end)`. */
  setName(source: Uint8Array, start: number, end: number): void {
    for (let i = start; i < end; i++) this.bytes[TIME_BYTES + i - start] = source[i]!;
    this.#endName(TIME_BYTES + end - start);
  }

  /** Ends the name with a zero byte. Returns true if the name itself contains one. */
  #endName(end: number): boolean {
    const { bytes, view } = this;
    let hash = 0;
    let hasZero = false;
    let at = TIME_BYTES;
    for (; at + 4 <= end; at += 4) {
      const word = view.getInt32(at, true);
      // Subtracting 1 from a zero byte sets its highest bit, and the byte did not have it before.
      if (((word - 0x01010101) & ~word & 0x80808080) !== 0) hasZero = true;
      hash = mix(hash ^ word);
    }
    for (; at < end; at++) {
      const byte = bytes[at]!;
      if (byte === 0) hasZero = true;
      hash = mix(hash ^ byte);
    }
    this.nameHash = hash || 1;
    bytes[end] = 0;
    this.nameEnd = end;
    this.end = end + 1;
    return hasZero;
  }

  /** Completes a whole key that was copied from the store. */
  endAt(end: number): void {
    this.end = end;
    this.nameEnd = this.bytes.indexOf(0, TIME_BYTES);
  }

  /** Changes this key to that of another claim to the same lock. */
  setOwner({ bytes, nameEnd }: ClaimKey, owner: Uint8Array, end: number): void {
    bytes.copy(this.bytes, 0, 0, nameEnd + 1);
    this.nameEnd = nameEnd;
    this.bytes.set(owner.subarray(0, end), nameEnd + 1);
    this.end = nameEnd + 1 + end;
  }

  /** Whether this is the key of a claim, and not just that of a lock. */
  get hasOwner(): boolean {
    return this.end > this.nameEnd + 1;
  }
}

/** Spreads every bit of `word` over all others. A multiplication alone carries bits only upwards. */
function mix(word: number): number {
  const product = Math.imul(word, 0x9e3779b1);
  return product ^ (product >>> 15);
}
