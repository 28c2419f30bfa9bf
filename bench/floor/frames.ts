/**
 * The floor's messages. Their header is as long as the product's.
 *
 * ```
 * request   | u32 bytes that follow | u32 PUSH or POP | u32 0 | the value of a push … |
 * answer    | u32 bytes that follow | u32 0 | u32 0 | the value that was popped, if any … |
 * batch     | u32 bytes that follow | u32 batch number | u32 CRC of the requests | requests … |
 * ack       | u32 bytes that follow | u32 batch number | u32 0 |
 * ```
 * Batches are numbered from 1. Answers come in the order of a connection's requests.
 */
import { type ByteWriter, readU32, writeU32 } from '../../protocol/byte-writer.ts';
import { FRAME_HEADER_BYTES } from '../../protocol/constants.ts';
import { crcOf } from '../../protocol/crc.ts';

export const PUSH = 1;
export const POP = 2;
/** A batch has all requests that wait, so this also limits the requests in flight. */
export const MAX_BATCH_BYTES: number = 32 << 20;

const LENGTH_BYTES = 4;
const TAG_OFFSET = 4;
const CRC_OFFSET = 8;

/** Begins a frame. Its tag is the kind of a request, or the number of a batch. */
export function writeHeader(out: ByteWriter, tag: number, bodyBytes: number): ByteWriter {
  return out
    .u32(FRAME_HEADER_BYTES - LENGTH_BYTES + bodyBytes)
    .u32(tag)
    .u32(0);
}

export function tagOf(bytes: Uint8Array, frame: number): number {
  return readU32(bytes, frame + TAG_OFFSET);
}

export function endOf(bytes: Uint8Array, frame: number): number {
  return frame + LENGTH_BYTES + readU32(bytes, frame);
}

/** Returns a batch in memory of its own, which sockets may keep until they have sent it. */
export function batchOf(number: number, requests: ByteWriter): Buffer {
  const batch = Buffer.allocUnsafe(FRAME_HEADER_BYTES + requests.position);
  requests.buffer.copy(batch, FRAME_HEADER_BYTES, 0, requests.position);
  writeU32(batch, 0, batch.length - LENGTH_BYTES);
  writeU32(batch, TAG_OFFSET, number);
  writeU32(batch, CRC_OFFSET, crcOf(batch, FRAME_HEADER_BYTES, batch.length));
  return batch;
}

/** Returns the number of the last batch in `bytes[start, end)`. Throws if a batch is damaged, or does not follow `previous`. */
export function checkBatches(bytes: Uint8Array, start: number, end: number, previous: number): number {
  let number = previous;
  for (let at = start; at < end; at = endOf(bytes, at)) {
    if (tagOf(bytes, at) !== ++number) throw new Error(`batch ${number} is missing`);
    if (crcOf(bytes, at + FRAME_HEADER_BYTES, endOf(bytes, at)) !== readU32(bytes, at + CRC_OFFSET))
      throw new Error(`batch ${number} is damaged`);
  }
  return number;
}

export function ackOf(number: number): Buffer {
  const ack = Buffer.allocUnsafe(FRAME_HEADER_BYTES);
  writeU32(ack, 0, FRAME_HEADER_BYTES - LENGTH_BYTES);
  writeU32(ack, TAG_OFFSET, number);
  writeU32(ack, CRC_OFFSET, 0);
  return ack;
}
