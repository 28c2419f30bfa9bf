import { crcOf } from '../../protocol/crc.ts';
import { arrayLength, headerBytes, mapLength, msgpackEnd } from './msgpack-in-place.ts';

/** Deeper values are not taken apart. */
const MAX_DEPTH = 64;
/** Up to this length, a loop is faster than a call of `crcOf`. */
const SHORT_BYTES = 24;
const PRIME = 0x01000193;

/** The size of the commonest values by their first byte, which spares them the scan; 0 for all others. */
const SCALAR_BYTES = Uint8Array.from({ length: 256 }, (_, tag) => {
  if (tag < 0x80 || tag >= 0xe0 || tag === 0xc0 || tag === 0xc2 || tag === 0xc3) return 1;
  if (tag >= 0xa0 && tag < 0xc0) return 1 + (tag & 0x1f);
  if (tag >= 0xcc && tag <= 0xd3) return 1 + (1 << (tag & 3));
  return tag === 0xcb ? 9 : 0;
});

/** Where the value that `hashOf` has read ends; negative if it is not msgpack. */
let valueEnd = 0;

/**
 * Returns a checksum of the msgpack value in `bytes[start, end)` that does not depend on the order of the properties in its
 * objects. Other bytes get a CRC. Replicas store and compare the result, so the way to compute it must never change.
 */
export function unorderedChecksum(bytes: Uint8Array, start: number, end: number): number {
  const hash = hashOf(bytes, start, end, 0);
  return valueEnd === end ? hash >>> 0 : crcOf(bytes, start, end);
}

function hashOf(bytes: Uint8Array, at: number, end: number, depth: number): number {
  const size = at < end ? SCALAR_BYTES[bytes[at]!]! : 0;
  if (size > 0) return hashOfScalar(bytes, at, at + size <= end ? at + size : -1);
  const pairs = mapLength(bytes, at, end);
  const items = pairs < 0 ? arrayLength(bytes, at, end) : -1;
  if (pairs < 0 && items < 0) return hashOfScalar(bytes, at, msgpackEnd(bytes, at, end, 0));
  valueEnd = depth < MAX_DEPTH ? at + headerBytes(bytes[at]!) : -1;
  let hash = pairs < 0 ? items : ~pairs;
  for (let i = 0; i < items && valueEnd >= 0; i++) hash = mix(hash, hashOf(bytes, valueEnd, end, depth + 1));
  for (let i = 0; i < pairs && valueEnd >= 0; i++) {
    const key = mix(0, hashOf(bytes, valueEnd, end, depth + 1));
    if (valueEnd >= 0) hash = (hash + mix(key, hashOf(bytes, valueEnd, end, depth + 1))) | 0;
  }
  return mix(hash, pairs < 0 ? 1 : 2);
}

function hashOfScalar(bytes: Uint8Array, at: number, to: number): number {
  valueEnd = to;
  if (to - at > SHORT_BYTES) return crcOf(bytes, at, to) | 0;
  let hash = 0x811c9dc5 | 0;
  while (at < to) hash = Math.imul(hash ^ bytes[at++]!, PRIME);
  return hash;
}

/** Adds 32 bits to a hash. Unlike a CRC it is not linear, so two keys that swap their values change a sum of terms. */
export function mix(hash: number, value: number): number {
  const h = Math.imul(hash ^ value, 0x85ebca6b);
  return (Math.imul(h ^ (h >>> 15), 0xc2b2ae35) + 0x9e3779b9) | 0;
}
