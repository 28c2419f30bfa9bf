import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';

/*
 * A receipt remembers an answer under an idempotency key, like a keyed command, but brings the answer with it: the
 * machine never sees it. Nodes write receipts for requests that they carry out themselves; clients cannot send them.
 *
 * | write header | keyBytes u16 | key … | SHA-256 of the request | answer … |
 */
export const RECEIPT_KIND = 0x1f;
export const DIGEST_BYTES = 32;

/** Returns the write frame of a receipt. It is answered with the first answer that was recorded under `key`. */
export function encodeReceipt(key: Uint8Array, digest: Uint8Array, answer: Uint8Array): Uint8Array {
  const out = new ByteWriter(256).u32(0).u8(RECEIPT_KIND);
  out.bytes(new Uint8Array(WRITE_HEADER_BYTES - out.position));
  out.u16(key.length).bytes(key).bytes(digest).bytes(answer);
  out.patchU32(0, out.position - 4);
  return out.take();
}

/** Whether `bytes[start, end)` is a receipt, as far as its header tells. */
export function isReceipt(bytes: Uint8Array, start: number, end: number): boolean {
  return end - start > WRITE_HEADER_BYTES && bytes[start + 4] === RECEIPT_KIND;
}
