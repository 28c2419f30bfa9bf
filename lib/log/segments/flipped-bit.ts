/*
 * CRC-32 is linear, so the difference between the stored and the computed checksum, the syndrome, depends only on which
 * bits have changed. Each single bit of up to 512 MiB has a syndrome of its own. Any other damage to n bytes has one of
 * these by a chance of n in 2^29, and would then be "corrected" to wrong bytes. So callers limit n.
 */

const POLYNOMIAL = 0xedb88320;

/** Takes a checksum's register back by one bit of zeros. */
function unshiftOnce(crc: number): number {
  return crc < 0 ? ((crc ^ POLYNOMIAL) << 1) | 1 : crc << 1;
}

/** Returns the change to four bytes that has this syndrome, if they begin `bytes` before the end. */
export function changeOf(syndrome: number, bytes: number): number {
  let crc = syndrome | 0;
  for (let bits = 8 * bytes; bits > 0; bits--) crc = unshiftOnce(crc);
  return crc >>> 0;
}

/** Returns the number of the one bit in `bytes` bytes whose change has this syndrome; -1 if there is none. */
export function findFlippedBit(syndrome: number, bytes: number): number {
  let crc = syndrome | 0;
  for (let bit = 8 * bytes - 1; bit >= 0; bit--) {
    crc = unshiftOnce(crc);
    if (crc === 1) return bit;
  }
  return -1;
}

/** Flips a bit, counted from `bytes[start]`. Returns the position of its byte. */
export function flip(bytes: Uint8Array, start: number, bit: number): number {
  const at = start + (bit >>> 3);
  bytes[at]! ^= 1 << (bit & 7);
  return at;
}

/** Flips the one bit of a short header that makes it whole. Returns the position of its byte; -1 if there is none. */
export function correctHeader(bytes: Uint8Array, start: number, end: number, isWhole: () => boolean): number {
  for (let bit = 0; bit < 8 * (end - start); bit++) {
    const at = flip(bytes, start, bit);
    if (isWhole()) return at;
    flip(bytes, start, bit);
  }
  return -1;
}
