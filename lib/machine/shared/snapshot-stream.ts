import { createHash } from 'node:crypto';
import { crc32 } from '../../../protocol/crc.ts';
import { writeU32 } from '../../../protocol/byte-writer.ts';
import { ChunkReader, damaged } from '../../bytes/chunk-reader.ts';
import type { SnapshotView } from '../state-machine.ts';
import { releaseViews } from './release-views.ts';
import { borrowChunks, pendingRead } from './snapshot-chunks.ts';

/**
 * A snapshot is divided into blocks, so that the checksum of every byte is verified before the byte is used:
 * ```
 * | payloadBytes u32 | crc u32 | payload … |   …   | 0 u32 | crc u32 |
 * ```
 * Each crc (CRC-32, IEEE) continues the previous one, which reveals blocks that are missing, swapped or from another
 * snapshot. The empty block shows that the snapshot is complete.
 */
const BLOCK_HEADER_BYTES = 8;
/** Size of a full block, which is sent as one chunk on the bulk lane. */
export const BLOCK_BYTES: number = 256 * 1024;
const PAYLOAD_BYTES = BLOCK_BYTES - BLOCK_HEADER_BYTES;

/** Divides `pieces` into blocks. Each block is valid until the next one is requested. Empty pieces are passed on as they are. */
export function* writeBlocks(pieces: Iterable<Uint8Array>): Generator<Uint8Array, void, undefined> {
  const block = Buffer.allocUnsafeSlow(BLOCK_BYTES);
  let end = BLOCK_HEADER_BYTES;
  let crc = 0;
  const seal = (): Uint8Array => {
    const payload = block.subarray(BLOCK_HEADER_BYTES, end);
    crc = crc32(payload, crc);
    writeU32(block, 0, payload.length);
    writeU32(block, 4, crc);
    const sealed = block.subarray(0, end);
    end = BLOCK_HEADER_BYTES;
    return sealed;
  };
  for (const piece of pieces) {
    if (piece.length === 0) yield piece;
    let at = 0;
    while (at < piece.length) {
      const count = Math.min(piece.length - at, BLOCK_BYTES - end);
      block.set(piece.subarray(at, at + count), end);
      end += count;
      at += count;
      if (end === BLOCK_BYTES) yield seal();
    }
  }
  if (end > BLOCK_HEADER_BYTES) yield seal();
  yield seal();
}

/** Yields the payload of blocks that arrive in chunks of any size. Throws `SNAPSHOT_DAMAGED` if a block is damaged. */
export async function* readBlocks(
  chunks: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array, void, undefined> {
  const reader = new ChunkReader(chunks);
  try {
    let crc = 0;
    for (;;) {
      const length = await reader.u32();
      const expected = await reader.u32();
      if (length > PAYLOAD_BYTES) throw damaged('a block is too long');
      await reader.fill(length);
      const payload = reader.buffer.subarray(reader.at, reader.at + length);
      crc = crc32(payload, crc);
      if (crc !== expected) throw damaged('a checksum does not match');
      reader.at += length;
      if (length === 0) break;
      yield payload;
    }
    if (!(await reader.atEnd())) throw damaged('there are unexpected bytes after its end');
  } finally {
    await reader.close();
  }
}

/** Reads a record of a snapshot: a length and that many bytes. A length above `maxBytes` counts as damage. */
export async function readRecord(
  reader: ChunkReader,
  maxBytes: number,
): Promise<{ start: number; end: number }> {
  const length = await reader.u32();
  if (length > maxBytes) throw damaged('a record is too long');
  await reader.fill(length);
  const start = reader.at;
  reader.at += length;
  return { start, end: reader.at };
}

/** Returns the SHA-256 (hex) of a snapshot, which is read to its end and released. Equal states have equal hashes. */
export function hashSnapshot(view: SnapshotView): string {
  const hash = createHash('sha256');
  try {
    for (const chunk of view.chunks()) hash.update(chunk);
    return hash.digest('hex');
  } finally {
    view.release();
  }
}

/** Like `hashSnapshot`, but also accepts a view with asynchronous chunks. */
export async function hashSnapshotAsync(view: SnapshotView): Promise<string> {
  const hash = createHash('sha256');
  try {
    for (const chunk of borrowChunks(view)) {
      const pending = pendingRead(chunk);
      if (pending === undefined) hash.update(chunk);
      else await pending;
    }
    return hash.digest('hex');
  } finally {
    await releaseViews([view]);
  }
}

/** Like `writeBlocks`, but no block is filled up with the next piece. The caller owns each block. */
export async function* blocksOf(
  pieces: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array, void, undefined> {
  let crc = 0;
  const seal = (payload: Uint8Array): Uint8Array => {
    const block = Buffer.concat([new Uint8Array(BLOCK_HEADER_BYTES), payload]);
    writeU32(block, 0, payload.length);
    writeU32(block, 4, (crc = crc32(payload, crc)));
    return block;
  };
  for await (const piece of pieces)
    for (let at = 0; at < piece.length; at += PAYLOAD_BYTES)
      yield seal(piece.subarray(at, at + PAYLOAD_BYTES));
  yield seal(new Uint8Array(0));
}
