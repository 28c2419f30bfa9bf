import type { KeyedMap } from '../../../bytes/keyed/keyed-map.ts';
import { get48, set48 } from '../../../machine/shared/due-times.ts';

const NO_PAGE: DataView = new DataView(new ArrayBuffer(0));

/** Returns the size of a head that is a row of these 48-bit numbers. */
export function rowBytes(fields: object): number {
  return 6 * Object.keys(fields).length;
}

/**
 * Points to a head that is a row of 48-bit numbers. It is valid until an entry of its map is added or removed, and may be
 * changed only if that entry was set or touched.
 */
export class NumberRow {
  #page = NO_PAGE;
  #at = 0;

  /** Points to the entry of `map` that was found or set last. */
  open({ entry }: KeyedMap): this {
    this.#page = entry.page;
    this.#at = entry.headAt;
    return this;
  }

  get(field: number): number {
    return get48(this.#page, this.#at + 6 * field);
  }

  set(field: number, value: number): void {
    set48(this.#page, this.#at + 6 * field, value);
  }

  add(field: number, change: number): void {
    this.set(field, this.get(field) + change);
  }
}
