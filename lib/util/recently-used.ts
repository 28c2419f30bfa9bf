/**
 * Sets an entry of a map that holds at most `maxSize`. If it is full, the entry that was set longest ago is removed: a
 * map keeps the order of insertion.
 */
export function setNewest<Key, Value>(map: Map<Key, Value>, key: Key, value: Value, maxSize: number): Value {
  map.delete(key);
  map.set(key, value);
  if (map.size > maxSize) map.delete(map.keys().next().value!);
  return value;
}
