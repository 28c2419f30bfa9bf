import type { LostRange } from '../../../lib/bytes/keyed/discard.ts';
import type { KeyedMap } from '../../../lib/bytes/keyed/keyed-map.ts';
import { KeyedStore } from '../../../lib/bytes/keyed/keyed-store.ts';

/** Returns the maps of the store that a part has made in `make`. */
export function withMaps<Made>(make: () => Made): [made: Made, maps: KeyedMap[]] {
  const maps: KeyedMap[] = [];
  const { map } = Object.getOwnPropertyDescriptors(KeyedStore.prototype);
  KeyedStore.prototype.map = function (headBytes) {
    maps.push(map.value!.call(this, headBytes));
    return maps.at(-1)!;
  };
  try {
    return [make(), maps];
  } finally {
    Object.defineProperty(KeyedStore.prototype, 'map', map);
  }
}

/** Returns a range of the keys of a map, as a leaf may have them. `pick` returns a whole number below its argument. */
export function someRange(
  maps: readonly KeyedMap[],
  owner: number,
  pick: (below: number) => number,
): LostRange {
  const keys: Buffer[] = [];
  for (const cursor = maps[owner]!.cursor(); cursor.next();)
    keys.push(Buffer.from(cursor.key.buffer.subarray(0, cursor.key.position)));
  const first = pick(3) === 0 ? -1 : pick(keys.length + 1) - 1;
  const last = pick(3) === 0 ? keys.length : first + 1 + pick(keys.length - first);
  return { owner, key: keys[first] ?? Buffer.alloc(0), before: keys[last] ?? null };
}
