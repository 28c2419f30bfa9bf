import type { Slab } from './paging/slab-sizes.ts';
import { asSmallInteger } from '../util/small-integer.ts';

/** Not a 32-bit array: a node that serves transactions opens 2^32 views within weeks. */
const NONE = new Float64Array(0);

/**
 * A stack of slabs, each with the number of a view. It is no array of objects, because a backlog that is drained during a
 * snapshot defers the freeing of millions of slabs.
 */
export class DeferredFrees {
  count = 0;
  /** Size of all slabs that were pushed. */
  bytes = 0;
  #numbers = NONE;

  /** The slab on top, and its view. */
  get slab(): Slab {
    return asSmallInteger(this.#numbers[2 * this.count - 2]!);
  }

  get lastView(): number {
    return this.#numbers[2 * this.count - 1]!;
  }

  push(slab: Slab, lastView: number, bytes: number): void {
    this.bytes += bytes;
    const at = 2 * this.count++;
    if (at === this.#numbers.length) {
      const grown = new Float64Array(Math.max(8, 2 * at));
      grown.set(this.#numbers);
      this.#numbers = grown;
    }
    this.#numbers[at] = slab;
    this.#numbers[at + 1] = lastView;
  }

  forEach(visit: (slab: Slab) => void): void {
    for (let i = 0; i < this.count; i++) visit(this.#numbers[2 * i]!);
  }

  pop(): void {
    if (--this.count === 0) this.#numbers = NONE;
  }
}
