import { copyOf, readU32, viewOf } from '../../../protocol/byte-writer.ts';
import { crcOf } from '../../../protocol/crc.ts';
import type { DamagedCopy } from '../../../protocol/peer/peer-repair.ts';
import {
  CELL_HEADER_BYTES,
  cellAt,
  cellBytesAt,
  countOf,
  keyBytesAt,
  MARK,
  PAGE_BYTES,
  ROOM_BYTES,
  SLOT_BYTES,
  usedBytes,
} from '../../bytes/keyed/page.ts';
import type { BadPage } from '../../bytes/paging/bad-pages.ts';
import { isIntact, RECORD_HEADER_BYTES, seedAt } from '../../bytes/paging/page-record.ts';
import type { Pager } from '../../bytes/paging/pager.ts';
import type { Place } from '../../bytes/paging/pool-content.ts';
import { combinationsOf } from '../../log/segments/correct-record.ts';
import { findFlippedBit, flip } from '../../log/segments/flipped-bit.ts';

/*
 * A slab holds up to hundreds of values. So it may be damaged on every node although each value has a good copy. Then the
 * damaged copies are put together, and the checksum of the node's own record decides.
 */

const SLAB_NUMBER_BYTES = 4;

/** Returns the record of a bad page as it is on the disk; null if the disk does not have all of it. */
export function damagedRecordOf(
  pager: Pager,
  { file, position, bytes, isCorrupt }: BadPage,
): Uint8Array | null {
  if (!isCorrupt || file.number === 0 || position >= file.writtenBytes) return null;
  const record = pager.files!.device.read(file.number, position, RECORD_HEADER_BYTES + bytes);
  return record.length === RECORD_HEADER_BYTES + bytes ? copyOf(record) : null;
}

/**
 * Returns what a bad page held, or null, and yields after each candidate that does not verify. `supplied` is the beginning of
 * its content, which peers could still read.
 */
export function* combinePage(
  pager: Pager,
  page: BadPage,
  { span, height }: Place,
  supplied: Uint8Array,
  copies: readonly DamagedCopy[],
): Generator<void, Uint8Array | null> {
  const own = damagedRecordOf(pager, page);
  if (own === null) return null;
  const seed = seedAt(page.file, page.position);
  if (span === null)
    return correctPage(own, seed, height, supplied, copies)?.subarray(RECORD_HEADER_BYTES) ?? null;
  for (const record of candidatesFor(own, span, supplied, copies)) {
    if (isIntact(record, 0, page.bytes, seed)) return record.subarray(RECORD_HEADER_BYTES);
    yield;
  }
  return null;
}

/** Whether a peer has sent the same page, and not one above it that is in its way. A wrong answer only costs time or a try. */
export function isSamePage(pager: Pager, page: BadPage, { span }: Place, { bytes }: DamagedCopy): boolean {
  const own = damagedRecordOf(pager, page)?.subarray(RECORD_HEADER_BYTES);
  if (own === undefined) return true;
  if (own.length !== bytes.length) return false;
  if (span === null) return usedBytes(viewOf(own), 0) === usedBytes(viewOf(bytes), 0);
  let equal = 0;
  for (let at = 0; at < span.bytes; at++) if (own[at] === bytes[at]) equal++;
  return 2 * equal > span.bytes;
}

/** The bytes of a value or a stack are the same on all nodes. */
function* candidatesFor(
  own: Uint8Array,
  span: NonNullable<Place['span']>,
  supplied: Uint8Array,
  copies: readonly DamagedCopy[],
): Generator<Uint8Array, void> {
  own.set(supplied.subarray(0, span.bytes), RECORD_HEADER_BYTES);
  yield own;
  const others = copies.map(({ offset, bytes }) => {
    const record = copyOf(own);
    const from = Math.max(offset, span.offset + supplied.length);
    const to = Math.min(offset + bytes.length, span.offset + span.bytes);
    if (from < to)
      record.set(bytes.subarray(from - offset, to - offset), RECORD_HEADER_BYTES + from - span.offset);
    return record;
  });
  yield* others;
  yield* combinationsOf([own, ...others]);
}

/**
 * Pages of keys are laid out differently on each node. The checksum points to a flipped bit, but other damage may look like
 * one. So the correction counts only if the page is well formed, and peers have every one of its cells.
 * One cell may be a bit off, for a peer's copy has its own flip. Otherwise two nodes would need a third one's copy, which that
 * cannot find while the page above it is bad, and cannot repair that page before they have repaired theirs.
 */
function correctPage(
  own: Uint8Array,
  seed: number,
  height: number,
  supplied: Uint8Array,
  copies: readonly DamagedCopy[],
): Uint8Array | null {
  const bit = findFlippedBit(crcOf(own, 4, own.length, seed) ^ readU32(own, 0), own.length - 4);
  if (bit < 0) return null;
  const correctedAt = flip(own, 4, bit) - RECORD_HEADER_BYTES;
  const [entries, pages] = [Buffer.from(supplied), copies.map(({ bytes }) => Buffer.from(bytes))];
  const isKnown = (cell: Buffer): boolean => {
    // Entries that were supplied begin with the lengths of key and value, four bytes each.
    const at = entries.indexOf(cell.subarray(CELL_HEADER_BYTES), 8);
    return (
      (at >= 0 && readU32(entries, at - 8) === cell.readUInt16LE(0)) ||
      pages.some((page) => page.includes(cell))
    );
  };
  const content = Buffer.from(own.subarray(RECORD_HEADER_BYTES));
  // An empty leaf has no cells to compare. Its header says so twice, and a peer's own flip leaves one of the two.
  if (height === 0 && signsOfEmptiness(content) === 2)
    return entries.length === 0 && pages.some((page) => signsOfEmptiness(page) > 0) ? own : null;
  const unknown = cellsOf(content, height)?.filter((cell) => !isKnown(cell));
  if (unknown === undefined || unknown.length > 1) return null;
  const isNearlyKnown = (cell: Buffer): boolean =>
    pages.some((page) => hasAllButOneBit(page, cell, correctedAt - (cell.byteOffset - content.byteOffset)));
  return unknown.every(isNearlyKnown) ? own : null;
}

function signsOfEmptiness(bytes: Buffer): number {
  if (bytes.length !== PAGE_BYTES) return 0;
  const count = countOf(viewOf(bytes), 0);
  return Number(count === 0) + Number(usedBytes(viewOf(bytes), 0) === count * SLOT_BYTES);
}

/** Whether `page` has the bytes of `cell` with one flipped bit, which is not in the byte `exactAt`. */
function hasAllButOneBit(page: Buffer, cell: Buffer, exactAt: number): boolean {
  for (let start = 0; start + cell.length <= page.length; start++) {
    let at = 0;
    while (at < cell.length && page[start + at] === cell[at]) at++;
    const difference = page[start + at]! ^ cell[at]!;
    if (at === exactAt || (difference & (difference - 1)) !== 0) continue;
    if (page.compare(cell, at + 1, cell.length, start + at + 1, start + cell.length) === 0) return true;
  }
  return false;
}

/** Returns the cells without the numbers of slabs, which are this node's own. Null unless they are in order and fill the page as it says. */
function cellsOf(bytes: Buffer, height: number): Buffer[] | null {
  const page = viewOf(bytes);
  const count = countOf(page, 0);
  if (count === 0 || count * (SLOT_BYTES + CELL_HEADER_BYTES) > ROOM_BYTES) return null;
  const cells: Buffer[] = [];
  let lastKey: Buffer = Buffer.alloc(0);
  let used = 0;
  for (let index = 0; index < count; index++) {
    const start = cellAt(page, 0, index);
    if (start + CELL_HEADER_BYTES > PAGE_BYTES || start + cellBytesAt(page, start) > PAGE_BYTES) return null;
    const cell = bytes.subarray(start, start + cellBytesAt(page, start));
    const key = cell.subarray(CELL_HEADER_BYTES, CELL_HEADER_BYTES + keyBytesAt(page, start));
    // This also refuses a cell of zeros, whose key is empty.
    if (key.compare(lastKey) <= 0) return null;
    lastKey = key;
    used += cell.length + SLOT_BYTES;
    cells.push(height > 0 || cell.readUInt16LE(2) >= MARK ? cell.subarray(0, -SLAB_NUMBER_BYTES) : cell);
  }
  return used === usedBytes(page, 0) ? cells : null;
}
