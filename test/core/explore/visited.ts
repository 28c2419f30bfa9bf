import type { Row } from './cluster-states.ts';

/** A set of rows that keeps only a 64-bit hash of each. Among 10 million rows, two collide with a probability below 10^-5. */
export class Visited {
  /** Pairs of halves, in open addressing. The first half is never 0, which marks a free slot. */
  #slots = new Int32Array(1 << 12);
  #size = 0;

  /** Returns whether the row is new. */
  add(row: Row): boolean {
    let a = 0x243f6a88;
    let b = 0x13198a2e;
    for (let i = 0; i < row.length; i++) {
      a = mixed(a ^ row[i]!, 0x85ebca6b, 0xc2b2ae35);
      b = mixed(b + row[i]!, 0x7feb352d, 0x846ca68b);
    }
    if (!insert(this.#slots, a || 1, b)) return false;
    if (++this.#size * 3 > this.#slots.length) this.#grow();
    return true;
  }

  #grow(): void {
    const old = this.#slots;
    this.#slots = new Int32Array(2 * old.length);
    for (let at = 0; at < old.length; at += 2) if (old[at] !== 0) insert(this.#slots, old[at]!, old[at + 1]!);
  }
}

function mixed(value: number, first: number, second: number): number {
  let z = Math.imul(value ^ (value >>> 16), first);
  z = Math.imul(z ^ (z >>> 15), second);
  return z ^ (z >>> 16);
}

function insert(slots: Int32Array, a: number, b: number): boolean {
  const mask = slots.length - 1;
  let at = (b << 1) & mask;
  for (; slots[at] !== 0; at = (at + 2) & mask) if (slots[at] === a && slots[at + 1] === b) return false;
  slots[at] = a;
  slots[at + 1] = b;
  return true;
}
