import { frameKind } from '../../../protocol/client/client-frame.ts';
import { encodeOwnWrite, RECEIPT_KIND } from '../../../protocol/client/write-frame.ts';
import { WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';

/*
 * A receipt remembers an answer under an idempotency key, like a keyed command, but brings the answer with it: the
 * machine never sees it. Nodes write receipts for requests that they execute themselves; clients cannot send them.
 */

export const DIGEST_BYTES = 32;

/** Returns the write frame of a receipt. It is answered with the first answer that was recorded under `key`. */
export function encodeReceipt(key: Uint8Array, digest: Uint8Array, answer: Uint8Array): Uint8Array {
  return encodeOwnWrite(RECEIPT_KIND, (out) => out.u16(key.length).bytes(key).bytes(digest).bytes(answer));
}

/** Whether `bytes[start, end)` is a receipt, as far as its header tells. */
export function isReceipt(bytes: Uint8Array, start: number, end: number): boolean {
  return end - start > WRITE_HEADER_BYTES && frameKind(bytes, start) === RECEIPT_KIND;
}
