/** Maximum size and length of a range that is read whole, in one answer. The node does nothing else while it copies them. */
export const MAX_WHOLE_RANGE_BYTES: number = 16 << 20;
export const MAX_WHOLE_RANGE_VALUES = 1_000_000;

const MAX_HEADER_BYTES = 5;

/** The limit applies to the content of the values, so there is room for their headers and that of the array. */
export function maxEncodedRangeBytes(count: number): number {
  return MAX_WHOLE_RANGE_BYTES + MAX_HEADER_BYTES * (count + 1);
}
