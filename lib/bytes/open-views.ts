import type { SlabViews } from './slab-pool.ts';

/** The open views of a store, by number. */
export class OpenViews implements SlabViews {
  lastId = 0;
  /** Number of the newest open view; 0: none is open. Memory allocated after it was opened may be changed in place. */
  newest = 0;
  /** Changes whenever pointers to pages must be looked up again: a view was opened, or pages may have been evicted. */
  epoch = 0;
  /** In ascending order. There may be thousands, because transactions read from views. */
  readonly #open: number[] = [];

  constructor() {
    // V8 takes a field for a constant until its second assignment, and would discard the code of commands at the first snapshot.
    this.lastId = 0;
  }

  slabsMoved(): void {
    this.epoch = (this.epoch + 1) & 0x3fff_ffff;
  }

  open(): number {
    this.slabsMoved();
    this.newest = ++this.lastId;
    this.#open.push(this.newest);
    return this.newest;
  }

  isOpen(id: number): boolean {
    return this.#open[this.#countUpTo(id) - 1] === id;
  }

  close(id: number): void {
    if (this.isOpen(id)) this.#open.splice(this.#countUpTo(id) - 1, 1);
    this.newest = this.#open.at(-1) ?? 0;
  }

  anyOpen(after: number, upTo: number): boolean {
    return this.newestOpen(after, upTo) !== 0;
  }

  newestOpen(after: number, upTo: number): number {
    const id = upTo >= this.newest ? this.newest : (this.#open[this.#countUpTo(upTo) - 1] ?? 0);
    return id > after ? id : 0;
  }

  /** Returns the numbers of the open views above `after`. */
  above(after: number): number[] {
    return this.#open.slice(this.#countUpTo(after));
  }

  #countUpTo(id: number): number {
    let low = 0;
    for (let high = this.#open.length; low < high;) {
      const middle = (low + high) >>> 1;
      if (this.#open[middle]! <= id) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
