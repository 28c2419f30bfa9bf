/** A lookup costs mostly its cache miss, so the table is no larger than a few hundred calls need. */
const USUAL_ENTRIES = 1024;

/**
 * Maps the slots of `Subjects` to numbers, by open addressing. Each call adds keys that are soon of no use, which makes a `Map`
 * rehash all the time. Nothing is deleted here: the entries that have expired are left out when the table is half full.
 */
export class SlotTable {
  /** Values up to this one have expired. The table may return 0 for them. */
  floor = 0;
  /** A slot + 1, or 0 for a free place. Most clients never fill one. */
  #keys = new Int32Array(1);
  #values = new Float64Array(1);
  #used = 0;

  get(slot: number): number {
    const at = this.#find(slot);
    return this.#keys[at] === 0 ? 0 : this.#values[at]!;
  }

  /** Sets the value of a slot, unless it has a higher one. */
  raise(slot: number, value: number): void {
    const at = this.#enter(slot);
    if (this.#values[at]! < value) this.#values[at] = value;
  }

  add(slot: number, change: number): void {
    const at = this.#enter(slot);
    this.#values[at]! += change;
  }

  /** Frees the memory that a burst has needed. All values must have expired. */
  shrink(): void {
    if (this.#keys.length > 2 * USUAL_ENTRIES) this.#reset(USUAL_ENTRIES);
  }

  /** Returns the place of a slot, or the free place where it belongs. */
  #find(slot: number): number {
    const keys = this.#keys;
    const mask = keys.length - 1;
    // The high bits of a slot are the well mixed ones.
    let at = (slot ^ (slot >>> 15)) & mask;
    while (keys[at] !== 0 && keys[at] !== slot + 1) at = (at + 1) & mask;
    return at;
  }

  #enter(slot: number): number {
    if (2 * this.#used + 1 >= this.#keys.length) this.#rebuild();
    const at = this.#find(slot);
    if (this.#keys[at] !== 0) return at;
    this.#keys[at] = slot + 1;
    this.#values[at] = 0;
    this.#used++;
    return at;
  }

  #rebuild(): void {
    const [keys, values] = [this.#keys, this.#values];
    const kept: number[] = [];
    for (let at = 0; at < keys.length; at++)
      if (keys[at] !== 0 && values[at]! > this.floor) kept.push(keys[at]! - 1, values[at]!);
    let size = USUAL_ENTRIES;
    while (size < 2 * kept.length) size *= 2;
    this.#reset(size);
    for (let i = 0; i < kept.length; i += 2) this.raise(kept[i]!, kept[i + 1]!);
  }

  #reset(size: number): void {
    this.#used = 0;
    if (size === this.#keys.length) this.#keys.fill(0);
    else [this.#keys, this.#values] = [new Int32Array(size), new Float64Array(size)];
  }
}
