import { createHash } from 'node:crypto';
import { dirname } from 'node:path';
import { readU32, readU64, writeU32, writeU64 } from '../../../protocol/byte-writer.ts';
import { crc32 } from '../../../protocol/crc.ts';
import { messageOf } from '../../../protocol/errors.ts';
import { attempt, isOutOfFiles } from '../disk/disk-error.ts';
import { type Disk, readAt, readFully, sizeOfFile, withFile, writeFully } from '../disk/disk.ts';

/**
 * `NAME.parity` lets a node rebuild damaged parts of `NAME`, a file that is never changed in place.
 * ```
 * header   0       4     8         12        16          24
 *          | magic | crc | version | tail    | fileBytes |
 * stripe   | crc u32 | blockCrc u32 … | parity … |          for each stripe of the file
 * ```
 * A stripe is cut into rows of 1 MiB, and its parity is their XOR. It has 16 rows in version 1, and one in version 2,
 * which is therefore a copy. A state without page files has nothing but its snapshot, so files of its size get a copy.
 * `tail` is a hash of the end of the file, where it has its own checksum, and so tells it from others of the same name.
 */
export const PARITY_SUFFIX = '.parity';
export const BLOCK_BYTES = 4096;
export const ROW_BYTES: number = 1 << 20;
const ROWS = 16;
const MAX_COPIED_BYTES = 64 << 20;
/**
 * Parity is synced after this many bytes, because the log's next fsync would have to wait for any larger
 * backlog.
 */
const SYNC_BYTES = 4 << 20;
/**
 * Parity is written only if the disk has this many times its size free, because the log has priority for the
 * remaining space.
 */
const SPARE_FACTOR = 4;
const HEADER_BYTES = 24;
const TAIL_BYTES = 256;
const MAGIC = 0x41505743; // "CWPA"
const Version = { sixteenRows: 1, copy: 2 } as const;

/** What the header of a parity file says. */
export interface Layout {
  readonly fileBytes: number;
  readonly isCopy: boolean;
}

/** A part of a file, and where its record is in the parity file. */
export interface Stripe {
  readonly start: number;
  readonly bytes: number;
  readonly recordAt: number;
  readonly recordBytes: number;
  /** Where the parity begins in the record. */
  readonly parityAt: number;
}

export function* stripesOf({ fileBytes, isCopy }: Layout): Generator<Stripe> {
  const stripeBytes = isCopy ? ROW_BYTES : ROWS * ROW_BYTES;
  for (let start = 0, recordAt = HEADER_BYTES; start < fileBytes; start += stripeBytes) {
    const bytes = Math.min(stripeBytes, fileBytes - start);
    const parityAt = 4 + 4 * Math.ceil(bytes / BLOCK_BYTES);
    const recordBytes = parityAt + Math.min(bytes, ROW_BYTES);
    yield { start, bytes, recordAt, recordBytes, parityAt };
    recordAt += recordBytes;
  }
}

/** Where the record of a stripe has the checksum of the block at `offset` of that stripe. */
export function blockCrcAt(offset: number): number {
  return 4 + (4 * offset) / BLOCK_BYTES;
}

/** Both arrays begin at a multiple of four bytes. */
export function xorInto(target: Uint8Array, bytes: Uint8Array): void {
  const words = bytes.length >>> 2;
  const to = new Int32Array(target.buffer, target.byteOffset, words);
  const from = new Int32Array(bytes.buffer, bytes.byteOffset, words);
  for (let i = 0; i < words; i++) to[i]! ^= from[i]!;
  for (let at = 4 * words; at < bytes.length; at++) target[at]! ^= bytes[at]!;
}

/**
 * Writes the parity of an undamaged file. Returns null, or the reason for a failure. Never throws, because
 * the file is valid without parity. `verify` is called once there is space, and throws if the file has been
 * damaged meanwhile.
 */
export function writeParity(disk: Disk, path: string, verify?: () => unknown): string | null {
  const temporary = `${path}${PARITY_SUFFIX}.tmp`;
  const discard = (): unknown => disk.exists(temporary) && disk.unlink(temporary);
  try {
    discard();
    const fileBytes = sizeOfFile(disk, path);
    const { freeBytes } = disk.space(dirname(path));
    const layouts = [
      { fileBytes, isCopy: fileBytes <= MAX_COPIED_BYTES },
      { fileBytes, isCopy: false },
    ];
    const layout = layouts.find((one) => SPARE_FACTOR * parityBytesOf(one) <= freeBytes);
    if (layout === undefined)
      return (
        `a parity file is written only if at least ${SPARE_FACTOR * parityBytesOf(layouts[1]!)} ` +
        'bytes of the disk are free'
      );
    verify?.();
    withFile(disk, disk.openDirect(path, 'read'), (source) =>
      withFile(disk, disk.openDirect(temporary, 'create'), (target) => encode(disk, source, target, layout)),
    );
    disk.rename(temporary, path + PARITY_SUFFIX);
    disk.syncDirectory(dirname(path));
    return null;
  } catch (error) {
    attempt(discard);
    return messageOf(error);
  }
}

/** Call this before a file is replaced. With the old parity, a repair would restore the old content. */
export function removeParity(disk: Disk, path: string): void {
  if (disk.exists(path + PARITY_SUFFIX)) disk.unlink(path + PARITY_SUFFIX);
}

/** Gives a file that is whole a new parity file, unless it has one that verifies. Returns the same as `writeParity`. */
export function renewParity(disk: Disk, path: string): string | null {
  const isCurrent = attempt(() => {
    const stored = readParity(disk, path, 0, HEADER_BYTES);
    const isCopy = layoutIn(stored)?.isCopy === true;
    const header = withFile(disk, disk.open(path, 'read'), (fd) => encodeHeader(disk, fd, isCopy));
    return Buffer.compare(header, stored) === 0 && !hasDamagedParity(disk, path);
  });
  return isCurrent === true ? null : writeParity(disk, path);
}

/** False if `path` has no parity at all, which is valid. */
export function hasDamagedParity(disk: Disk, path: string): boolean {
  if (!disk.exists(path + PARITY_SUFFIX)) return false;
  try {
    return ![...checkParity(disk, path)].every(Boolean);
  } catch (error) {
    if (isOutOfFiles(error)) throw error;
    return true;
  }
}

/** Yields whether the header of the parity of `path` verifies, and then each stripe. No file stays open in between. */
export function* checkParity(disk: Disk, path: string): Generator<boolean, void> {
  const header = readParity(disk, path, 0, HEADER_BYTES);
  const layout = layoutIn(header);
  yield layout !== null;
  for (const { recordAt, recordBytes } of layout === null ? [] : stripesOf(layout)) {
    const record = readParity(disk, path, recordAt, recordBytes);
    const isWhole = record.length === recordBytes && readU32(record, 0) === crc32(record.subarray(4));
    // The file has been replaced meanwhile.
    if (!isWhole && Buffer.compare(header, readParity(disk, path, 0, HEADER_BYTES)) !== 0) return;
    yield isWhole;
  }
}

/**
 * Returns the layout of the parity of `path`, which is open as `fd`. If the header is damaged, the layout is
 * inferred from the sizes of the two files.
 */
export function layoutOf(disk: Disk, path: string, fd: number): Layout {
  const stored = attempt(() => layoutIn(readParity(disk, path, 0, HEADER_BYTES)));
  const fileBytes = disk.size(fd);
  return stored ?? { fileBytes, isCopy: sizeOfFile(disk, path + PARITY_SUFFIX) > fileBytes };
}

/** Creates a file that is missing although its parity is there, so that it counts as damaged and not as never written. */
export function reinstate(disk: Disk, path: string): void {
  if (!disk.exists(path) && disk.exists(path + PARITY_SUFFIX)) disk.close(disk.open(path, 'create'));
}

/**
 * Returns the content of a file of at most one row from its parity, which is a plain copy; null if the parity
 * does not verify. Changes nothing.
 */
export function copyInParity(disk: Disk, path: string): Uint8Array | null {
  if (!disk.exists(path + PARITY_SUFFIX) || hasDamagedParity(disk, path)) return null;
  const layout = layoutIn(readParity(disk, path, 0, HEADER_BYTES))!;
  const [stripe] = layout.fileBytes <= ROW_BYTES ? stripesOf(layout) : [];
  return stripe === undefined
    ? null
    : readParity(disk, path, stripe.recordAt + stripe.parityAt, stripe.bytes);
}

function parityBytesOf(layout: Layout): number {
  return [...stripesOf(layout)].reduce((sum, { recordBytes }) => sum + recordBytes, HEADER_BYTES);
}

function readParity(disk: Disk, path: string, position: number, length: number): Uint8Array {
  return withFile(disk, disk.open(path + PARITY_SUFFIX, 'read'), (fd) => readAt(disk, fd, position, length));
}

function encode(disk: Disk, source: number, target: number, layout: Layout): void {
  const { fileBytes, isCopy } = layout;
  let syncedTo = 0;
  const row = new Uint8Array(Math.min(fileBytes, ROW_BYTES));
  writeFully(disk, target, [encodeHeader(disk, source, isCopy)], 0);
  for (const { start, bytes, recordAt, recordBytes, parityAt } of stripesOf(layout)) {
    const record = new Uint8Array(recordBytes);
    for (let rowAt = 0; rowAt < bytes; rowAt += ROW_BYTES) {
      const length = readFully(disk, source, row, 0, Math.min(ROW_BYTES, bytes - rowAt), start + rowAt);
      const content = row.subarray(0, length);
      xorInto(record.subarray(parityAt), content);
      for (let at = 0; at < length; at += BLOCK_BYTES)
        writeU32(record, blockCrcAt(rowAt + at), crc32(content.subarray(at, at + BLOCK_BYTES)));
    }
    writeU32(record, 0, crc32(record.subarray(4)));
    writeFully(disk, target, [record], recordAt);
    if (recordAt - syncedTo < SYNC_BYTES) continue;
    disk.datasync(target);
    syncedTo = recordAt;
  }
  disk.truncate(target, parityBytesOf(layout));
  disk.datasync(target);
}

function encodeHeader(disk: Disk, source: number, isCopy: boolean): Uint8Array {
  const fileBytes = disk.size(source);
  const header = new Uint8Array(HEADER_BYTES);
  writeU32(header, 0, MAGIC);
  writeU32(header, 8, isCopy ? Version.copy : Version.sixteenRows);
  // Not a CRC: over bytes that include their own CRC, that may be the same for all files.
  const tail = readAt(disk, source, Math.max(0, fileBytes - TAIL_BYTES), TAIL_BYTES);
  header.set(createHash('sha256').update(tail).digest().subarray(0, 4), 12);
  writeU64(header, 16, fileBytes);
  writeU32(header, 4, crc32(header.subarray(8)));
  return header;
}

function layoutIn(header: Uint8Array): Layout | null {
  if (header.length < HEADER_BYTES || readU32(header, 0) !== MAGIC) return null;
  const version = readU32(header, 8);
  const isKnown = version === Version.sixteenRows || version === Version.copy;
  if (!isKnown || readU32(header, 4) !== crc32(header.subarray(8))) return null;
  return { fileBytes: readU64(header, 16), isCopy: version === Version.copy };
}
