import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { WRITE_HEADER_BYTES } from '../../../../protocol/constants.ts';

/*
 * A leader that is short of disk space reduces the displaced idempotency keys to a size. Clients cannot send this frame.
 *
 * | write header | maxBytes u64 |
 */
export const TRIM_KEYS_KIND = 0x1d;
const FRAME_BYTES = WRITE_HEADER_BYTES + 8;

export function encodeTrimKeys(maxBytes: number): Uint8Array {
  const out = new ByteWriter(FRAME_BYTES).u32(FRAME_BYTES - 4).u8(TRIM_KEYS_KIND);
  return out
    .bytes(new Uint8Array(WRITE_HEADER_BYTES - out.position))
    .u64(maxBytes)
    .take();
}

export function isTrimKeys(bytes: Uint8Array, start: number, end: number): boolean {
  return end - start === FRAME_BYTES && bytes[start + 4] === TRIM_KEYS_KIND;
}
