import type { LostRange } from '../../../bytes/keyed/discard.ts';
import { quotedText } from '../../../bytes/paging/pool-content.ts';

/** The maps of `MapEntries`, in their order. */
const TABLES = [
  null,
  'a part of the times at which keys of maps expire',
  'a part of the list of maps',
  'a part of the sizes of caches',
  'a part of the eviction order of caches',
];

export function nameOfKeys({ owner, key, before }: LostRange, isValue: boolean): string {
  if (isValue) return `the value of ${nameOfKey(key)}`;
  const from = key.length === 0 ? 'the first key of all maps' : nameOfKey(key);
  return (
    TABLES[owner] ??
    `the keys from ${from} up to ${before === null ? 'the last key of all maps' : nameOfKey(before)}`
  );
}

/** A page boundary may be a prefix that ends within the name of a map. */
function nameOfKey(stored: Uint8Array): string {
  const zero = stored.indexOf(0);
  if (zero < 0) return `the start of the map ${quotedText(stored)}`;
  return `the key ${quotedText(stored.subarray(zero + 1))} in the map ${quotedText(stored.subarray(0, zero))}`;
}
