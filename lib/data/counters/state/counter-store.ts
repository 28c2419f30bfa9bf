import type { Slot } from '../../../bytes/command-reader.ts';
import type { KeyedReader } from '../../../bytes/keyed/frozen-map.ts';
import type { KeyedMap } from '../../../bytes/keyed/keyed-map.ts';
import { KeyedStore } from '../../../bytes/keyed/keyed-store.ts';
import { DueTimes } from '../../../machine/shared/due-times.ts';

/** Values and times are f64, which holds every whole number up to 2^53 − 1. */
export const NUMBER_BYTES = 8;

/** The data of the counters. */
export class CounterStore {
  readonly store: KeyedStore = new KeyedStore();
  /** By name: the value. */
  readonly values: KeyedMap = this.store.map(NUMBER_BYTES);
  /** By name: when the counter expires, if it does. */
  readonly ends: KeyedMap = this.store.map(NUMBER_BYTES);
  /** The expiry times, ordered by time and name. */
  readonly times: DueTimes = new DueTimes(this.store.map(), 'f64', [this.values, this.ends]);

  /** Asks for the pages of the counter whose name is `key[NUMBER_BYTES, end)`. */
  readonly prefetch = (key: Uint8Array, end: number): void => {
    this.values.prefetch(key, NUMBER_BYTES, end);
    this.ends.prefetch(key, NUMBER_BYTES, end);
  };
}

/** Returns the number that `map` has for a counter; null if it has none. */
export function findNumber(map: KeyedReader, { bytes, start, end }: Slot): number | null {
  return map.find(bytes, start, end) ? numberOf(map) : null;
}

/** The number in the entry that was found last. */
export function numberOf({ entry }: KeyedReader): number {
  return entry.page.getFloat64(entry.headAt, true);
}
