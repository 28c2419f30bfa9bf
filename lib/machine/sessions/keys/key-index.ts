/** The lowest byte of a hash selects a shard. Shards are rebuilt one at a time, so growth never pauses the node. */
const SHARDS = 256;
/** A slot is `| the hash, with its lowest byte replaced by the tag's highest i32 | the rest of the tag u16 |`. */
const SLOT_BYTES = 6;
const MAX_TAG = 0xff_ffff;
/** A shard is rebuilt when this share of its slots is used, and gets the lower load. */
const MAX_LOAD = 0.85;
const REBUILT_LOAD = 0.6;
/** Shards grow in these steps, so that a steady load reuses their memory. */
const MIN_SLOTS = 8;
const STEPS_PER_DOUBLING = 8;
/** The number of slots that one shrinking step visits, which takes a few milliseconds. */
const SHRUNK_AT_ONCE = 200_000;

const NO_SLOTS: DataView = new DataView(new ArrayBuffer(0));

/**
 * Finds the groups of keys that may contain a key, by the key's hash. A new key is thus known to be new without reading a
 * page. It takes 7 to 11 bytes for each key, outside the JavaScript heap.
 *
 * Only whole groups are removed, and their slots are reclaimed later. A match is therefore a hint that the caller must verify.
 */
export class KeyIndex<Group> {
  /** Size of all shards. */
  bytes = 0;
  /** Number of used slots, including those of removed groups. */
  #used = 0;
  /** Hash tables with linear probing. Each has a free slot, unless it has no slots at all. */
  readonly #shards: DataView[] = new Array<DataView>(SHARDS).fill(NO_SLOTS);
  readonly #counts = new Int32Array(SHARDS);
  readonly #groups = new Map<number, Group>();
  #lastTag = 0;
  #shardsToShrink = 0;
  /** Hashes and tags of the shard that is being rebuilt. */
  #kept = new Int32Array(0);

  /** Returns the tag of a new group. Its lower 16 bits are never 0, which marks a free slot. */
  addGroup(group: Group): number {
    do this.#lastTag = (this.#lastTag + 1) & MAX_TAG;
    while ((this.#lastTag & 0xffff) === 0 || this.#groups.has(this.#lastTag));
    this.#groups.set(this.#lastTag, group);
    return this.#lastTag;
  }

  removeGroup(tag: number): void {
    this.#groups.delete(tag);
  }

  add(hash: number, tag: number): void {
    const shard = hash & (SHARDS - 1);
    if (SLOT_BYTES * this.#counts[shard]! >= MAX_LOAD * this.#shards[shard]!.byteLength) this.#rebuild(shard);
    put(this.#shards[shard]!, hash, tag);
    this.#counts[shard]!++;
    this.#used++;
  }

  /** Returns the groups that have had a key with this hash; null if there are none. */
  groupsOf(hash: number): Group[] | null {
    const slots = this.#shards[hash & (SHARDS - 1)]!;
    const end = slots.byteLength;
    if (end === 0) return null;
    let groups: Group[] | null = null;
    for (let at = homeOf(hash, end); !isFree(slots, at); at = after(at, end)) {
      if ((slots.getInt32(at, true) ^ hash) >>> 8 !== 0) continue;
      const group = this.#groups.get(tagAt(slots, at));
      if (group === undefined) continue;
      groups ??= [];
      if (!groups.includes(group)) groups.push(group);
    }
    return groups;
  }

  /** Begins to release memory if most slots belong to removed groups. `keys`: how many the remaining groups have had. */
  shrinkTo(keys: number): void {
    if (this.#shardsToShrink === 0 && this.#used > 2 * keys + SHARDS * MIN_SLOTS)
      this.#shardsToShrink = SHARDS;
    this.continueShrinking();
  }

  continueShrinking(): void {
    for (let visited = 0; this.#shardsToShrink > 0 && visited < SHRUNK_AT_ONCE;) {
      visited += this.#counts[--this.#shardsToShrink]!;
      this.#rebuild(this.#shardsToShrink);
    }
  }

  #rebuild(shard: number): void {
    let slots = this.#shards[shard]!;
    const before = this.#counts[shard]!;
    if (this.#kept.length < 2 * before) this.#kept = new Int32Array(4 * before);
    const kept = this.#kept;
    let count = 0;
    for (let at = 0, end = slots.byteLength; at < end; at += SLOT_BYTES) {
      if (isFree(slots, at) || !this.#groups.has(tagAt(slots, at))) continue;
      kept[2 * count] = slots.getInt32(at, true);
      kept[2 * count++ + 1] = tagAt(slots, at);
    }
    const bytes = SLOT_BYTES * slotsFor(count);
    this.bytes += bytes - slots.byteLength;
    if (bytes === slots.byteLength) new Uint8Array(slots.buffer).fill(0);
    else this.#shards[shard] = slots = new DataView(new ArrayBuffer(bytes));
    for (let i = 0; i < count; i++) put(slots, kept[2 * i]!, kept[2 * i + 1]!);
    this.#counts[shard] = count;
    this.#used += count - before;
  }
}

function slotsFor(count: number): number {
  const needed = (count + 1) / REBUILT_LOAD;
  const step = Math.max(MIN_SLOTS, 2 ** Math.floor(Math.log2(needed)) / STEPS_PER_DOUBLING);
  return step * Math.ceil(needed / step);
}

function put(slots: DataView, hash: number, tag: number): void {
  const end = slots.byteLength;
  let at = homeOf(hash, end);
  while (!isFree(slots, at)) at = after(at, end);
  slots.setInt32(at, (hash & ~0xff) | (tag >>> 16), true);
  slots.setUint16(at + 4, tag, true);
}

/** Slots are roughly in the order of their hashes, so a rebuild writes sequentially. */
function homeOf(hash: number, end: number): number {
  return SLOT_BYTES * (((hash >>> 8) * end * (1 / (SLOT_BYTES * 2 ** 24))) | 0);
}

function after(at: number, end: number): number {
  return at + SLOT_BYTES === end ? 0 : at + SLOT_BYTES;
}

function isFree(slots: DataView, at: number): boolean {
  return slots.getUint16(at + 4, true) === 0;
}

function tagAt(slots: DataView, at: number): number {
  return (slots.getUint8(at) << 16) | slots.getUint16(at + 4, true);
}
