/** Smallest and largest slab. */
export const MIN_SLAB_BYTES = 64;
export const MAX_SLAB_BYTES: number = 256 * 1024;

/** Up to here, sizes are the multiples of the smallest one. */
const LINEAR_BYTES = 1024;
/** Above, there are this many sizes between two powers of two, so a slab wastes at most a sixteenth. */
const STEPS = 16;

/** Returns the number of the smallest size that holds `bytes`, which is 1 to `MAX_SLAB_BYTES`. It fits into a byte. */
export function sizeClassOf(bytes: number): number {
  const last = bytes - 1;
  if (last < LINEAR_BYTES) return last >>> 6;
  const shift = 27 - Math.clz32(last);
  return STEPS * (shift - 6) + (last >>> shift);
}

/** The size of each class. */
export const SLAB_BYTES: Int32Array = Int32Array.from(
  { length: sizeClassOf(MAX_SLAB_BYTES) + 1 },
  (_, size) =>
    size < STEPS
      ? (size + 1) * MIN_SLAB_BYTES
      : (STEPS + 1 + (size % STEPS)) << (5 + Math.floor(size / STEPS)),
);

/** The size class of a number that stands for no slab. */
export const UNUSED_NUMBER = 0xff;

/** A piece of memory in use, represented as a number, so that the owner of many slabs needs only an array of numbers. */
export type Slab = number;
