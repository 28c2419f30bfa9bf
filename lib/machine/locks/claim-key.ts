import { viewOf } from '../../../protocol/byte-writer.ts';
import { MAX_LOCK_NAME_BYTES, MAX_LOCK_OWNER_BYTES } from '../../../protocol/machines/locks.ts';
import type { CommandReader, Slot } from '../../bytes/command-reader.ts';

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

  /** Copies a key that begins with a time. */
  set(source: Uint8Array, end: number): void {
    this.bytes.set(source.subarray(0, end));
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

  /** Writes a time before the key. Keys with times are sorted by time. */
  set timeMs(timeMs: number) {
    this.view.setUint32(0, Math.floor(timeMs / 2 ** 32));
    this.view.setUint32(4, timeMs >>> 0);
  }
}

/** Spreads every bit of `word` over all others. A multiplication alone carries bits only upwards. */
function mix(word: number): number {
  const product = Math.imul(word, 0x9e3779b1);
  return product ^ (product >>> 15);
}
