import { copyWords } from '../../../bytes/short-copy.ts';
import { type Claim, CLAIM_BYTES, type ClaimKey, TIME_BYTES } from './claim.ts';

/**
 * The hash of a lock's name selects a place. The claim is in that place or one of the next ones, `REACH` places in all.
 * Snapshots have the places, so the hash and these numbers must never change.
 */
const FIRST_PLACES = 2048;
const REACH = 8;
/** After this many changes, a claim makes room for a new one, because its client may keep it for days. */
const OLD = 65_536;
const PLACES: number = FIRST_PLACES + REACH - 1;
/** The content of a place: | claim | bytes of the name u16 | bytes of the key u16 | key … |. */
const NAME_BYTES_AT: number = CLAIM_BYTES;
const KEY_BYTES_AT: number = CLAIM_BYTES + 2;
const KEY_AT: number = CLAIM_BYTES + 4;
const PLACE_BYTES = 192;
/** Claims with longer keys are not stored here. */
export const MAX_FRESH_KEY_BYTES: number = PLACE_BYTES - KEY_AT;
/** Tables share these until their first claim, because each namespace has a table, and few use locks. */
const NO_HASHES = new Int32Array(PLACES);
const NO_NUMBERS = new Float64Array(PLACES);

/**
 * Claims to locks that only one client has asked for so far, in a hash table by the name of the lock. Most claims are
 * released before anything else happens to them, and this table takes a tenth of the time that ordered maps take.
 */
export class FreshClaims {
  count = 0;
  /** Total size of all keys. */
  keyBytes = 0;
  /**
   * For each place: the hash of the name (0: the place is free), the token, and the time at which the claim expires.
   */
  #hashes = NO_HASHES;
  #tokens = NO_NUMBERS;
  #ends = NO_NUMBERS;
  #claims = new DataView(new ArrayBuffer(0));
  newestToken = 0;
  /** The lowest value in `#ends`; 0: unknown, it must be searched for. */
  #firstEndMs = Infinity;

  /** When the first claim expires; Infinity: there is none. */
  get firstEndMs(): number {
    if (this.#firstEndMs === 0) {
      let first = Infinity;
      if (this.count > 0) for (const end of this.#ends) if (end > 0 && end < first) first = end;
      this.#firstEndMs = first;
    }
    return this.#firstEndMs;
  }

  /** Returns the place of the claim to the lock of `key`; −1: it is not in this table. */
  find(key: ClaimKey): number {
    if (this.count === 0) return -1;
    const hash = key.nameHash;
    const first = hash & (FIRST_PLACES - 1);
    for (let place = first; place < first + REACH; place++)
      if (this.#hashes[place] === hash && this.#isNamed(place, key)) return place;
    return -1;
  }

  /**
   * Returns a place for a claim with this key: a free one, or that of an old claim. −1: all places are taken by newer
   * claims.
   */
  placeFor({ nameHash }: ClaimKey): number {
    const first = nameHash & (FIRST_PLACES - 1);
    let old = -1;
    for (let place = first; place < first + REACH; place++) {
      if (this.#hashes[place] === 0) return place;
      if (this.#tokens[place]! < this.newestToken - OLD) old = place;
    }
    return old;
  }

  isFree(place: number): boolean {
    return this.#hashes[place] === 0;
  }

  tokenAt(place: number): number {
    return this.#tokens[place]!;
  }

  /** Whether the claim at `place` has the owner of `key`, and not another one. */
  isOwned(place: number, { view, nameEnd, end }: ClaimKey): boolean {
    const at = place * PLACE_BYTES;
    const from = nameEnd - TIME_BYTES;
    return (
      this.#claims.getUint16(at + KEY_BYTES_AT, true) === end - TIME_BYTES &&
      isSame(this.#claims, at + KEY_AT + from, view, nameEnd, end)
    );
  }

  /** Stores a claim in a free place. */
  put(place: number, { view, nameHash, nameEnd, end }: ClaimKey, claim: Claim): void {
    const at = place * PLACE_BYTES;
    if (this.#hashes === NO_HASHES) {
      this.#hashes = new Int32Array(PLACES);
      this.#tokens = new Float64Array(PLACES);
      this.#ends = new Float64Array(PLACES);
      this.#claims = new DataView(new ArrayBuffer(PLACES * PLACE_BYTES));
    }
    claim.write(this.#claims, at);
    this.#claims.setUint16(at + NAME_BYTES_AT, nameEnd - TIME_BYTES, true);
    this.#claims.setUint16(at + KEY_BYTES_AT, end - TIME_BYTES, true);
    copyWords(view, TIME_BYTES, end, this.#claims, at + KEY_AT);
    this.#hashes[place] = nameHash;
    this.#tokens[place] = this.newestToken = claim.token;
    this.#ends[place] = claim.endMs;
    this.count++;
    this.keyBytes += end - TIME_BYTES;
    if (claim.endMs < this.#firstEndMs && this.#firstEndMs > 0) this.#firstEndMs = claim.endMs;
  }

  /** Reads the claim at `place` into `claim`, and its key into `key`. */
  read(place: number, key: ClaimKey, claim: Claim): void {
    const at = place * PLACE_BYTES;
    claim.read(this.#claims, at);
    key.nameEnd = TIME_BYTES + this.#claims.getUint16(at + NAME_BYTES_AT, true);
    key.end = TIME_BYTES + this.#claims.getUint16(at + KEY_BYTES_AT, true);
    copyWords(this.#claims, at + KEY_AT, at + KEY_AT + key.end - TIME_BYTES, key.view, TIME_BYTES);
  }

  remove(place: number): void {
    this.count--;
    this.keyBytes -= this.#claims.getUint16(place * PLACE_BYTES + KEY_BYTES_AT, true);
    if (this.#ends[place] === this.#firstEndMs) this.#firstEndMs = 0;
    this.#hashes[place] = 0;
    this.#ends[place] = 0;
  }

  /** Yields the places that have a claim. The claim may be removed before the next place is requested. */
  *places(): Generator<number, void, undefined> {
    for (let place = 0; this.count > 0 && place < PLACES; place++) if (!this.isFree(place)) yield place;
  }

  #isNamed(place: number, { view, nameEnd }: ClaimKey): boolean {
    const at = place * PLACE_BYTES;
    return (
      this.#claims.getUint16(at + NAME_BYTES_AT, true) === nameEnd - TIME_BYTES &&
      isSame(this.#claims, at + KEY_AT, view, TIME_BYTES, nameEnd)
    );
  }
}

/** Whether the bytes at `at` equal `other[start, end)`. */
function isSame(bytes: DataView, at: number, other: DataView, start: number, end: number): boolean {
  for (; start + 4 <= end; start += 4, at += 4)
    if (bytes.getInt32(at, true) !== other.getInt32(start, true)) return false;
  for (; start < end; start++, at++) if (bytes.getUint8(at) !== other.getUint8(start)) return false;
  return true;
}
