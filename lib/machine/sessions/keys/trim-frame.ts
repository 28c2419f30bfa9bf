import { frameKind } from '../../../../protocol/client/client-frame.ts';
import { encodeOwnWrite, TRIM_KEYS_KIND } from '../../../../protocol/client/write-frame.ts';
import { WRITE_HEADER_BYTES } from '../../../../protocol/constants.ts';

/*
 * A leader that is short of disk space limits the evicted idempotency keys to `maxBytes`. Clients cannot send this frame.
 *
 * | write header | maxBytes u64 |
 */
const FRAME_BYTES = WRITE_HEADER_BYTES + 8;

export function encodeTrimKeys(maxBytes: number): Uint8Array {
  return encodeOwnWrite(TRIM_KEYS_KIND, (out) => out.u64(maxBytes));
}

export function isTrimKeys(bytes: Uint8Array, start: number, end: number): boolean {
  return end - start === FRAME_BYTES && frameKind(bytes, start) === TRIM_KEYS_KIND;
}
