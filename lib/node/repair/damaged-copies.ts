import { copyOf, readU32, viewOf } from '../../../protocol/byte-writer.ts';
import { crcOf } from '../../../protocol/crc.ts';
import type { DamagedCopy } from '../../../protocol/peer/peer-repair.ts';
import {
  CELL_HEADER_BYTES,
  cellAt,
  cellBytesAt,
  countOf,
  MARK,
  PAGE_BYTES,
  ROOM_BYTES,
  SLOT_BYTES,
} from '../../bytes/keyed/page.ts';
import type { BadPage } from '../../bytes/paging/bad-pages.ts';
import { isIntact, RECORD_HEADER_BYTES, seedAt } from '../../bytes/paging/page-record.ts';
import type { Pager } from '../../bytes/paging/pager.ts';
import type { Place } from '../../bytes/paging/pool-content.ts';
import { combineCopies } from '../../log/segments/correct-record.ts';
import { findFlippedBit, flip } from '../../log/segments/flipped-bit.ts';

/*
 * A slab holds up to hundreds of values. So it may be damaged on every node although each value has a good copy. Then the
 * damaged copies are put together, and the checksum of the node's own record decides.
 */

/** So many bytes around a corrected bit must be in another node's copy. */
const CONFIRMED_BYTES = 32;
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

/** Returns what a bad page held, or null. `supplied` is the beginning of its content, which peers could still read. */
export function combinePage(
  pager: Pager,
  page: BadPage,
  { span, height }: Place,
  supplied: Uint8Array,
  copies: readonly DamagedCopy[],
): Uint8Array | null {
  const own = damagedRecordOf(pager, page);
  if (own === null) return null;
  const seed = seedAt(page.file, page.position);
  const record =
    span === null
      ? correctPage(own, seed, height, [supplied, ...copies.map(({ bytes }) => bytes)])
      : combineSpan(own, span, supplied, copies, (candidate) => isIntact(candidate, 0, page.bytes, seed));
  return record?.subarray(RECORD_HEADER_BYTES) ?? null;
}

/** The bytes of a value or a stack are the same on all nodes, though their slabs may begin elsewhere. */
function combineSpan(
  own: Uint8Array,
  span: NonNullable<Place['span']>,
  supplied: Uint8Array,
  copies: readonly DamagedCopy[],
  verifies: (record: Uint8Array) => boolean,
): Uint8Array | null {
  own.set(supplied.subarray(0, span.bytes), RECORD_HEADER_BYTES);
  if (verifies(own)) return own;
  const others = copies.map(({ offset, bytes }) => {
    const record = copyOf(own);
    const from = Math.max(offset, span.offset + supplied.length);
    const to = Math.min(offset + bytes.length, span.offset + span.bytes);
    if (from < to)
      record.set(bytes.subarray(from - offset, to - offset), RECORD_HEADER_BYTES + from - span.offset);
    return record;
  });
  return others.find(verifies) ?? combineCopies([own, ...others], verifies);
}

/**
 * Pages of keys are laid out differently on each node. The checksum points to a flipped bit, but other damage may look like
 * one. So the correction counts only if peers have the corrected bytes, or all entries of the page.
 */
function correctPage(
  own: Uint8Array,
  seed: number,
  height: number,
  others: readonly Uint8Array[],
): Uint8Array | null {
  const bit = findFlippedBit(crcOf(own, 4, own.length, seed) ^ readU32(own, 0), own.length - 4);
  if (bit < 0) return null;
  const at = flip(own, 4, bit);
  const copies = others.map((other) => Buffer.from(other));
  const isKnown = (bytes: Uint8Array): boolean => copies.some((copy) => copy.includes(Buffer.from(bytes)));
  const isConfirmed = [at + 1 - CONFIRMED_BYTES, at - CONFIRMED_BYTES / 2, at]
    .filter((start) => start >= RECORD_HEADER_BYTES && start + CONFIRMED_BYTES <= own.length)
    .some((start) => isKnown(own.subarray(start, start + CONFIRMED_BYTES)));
  return isConfirmed || hasOnlyKnownCells(own.subarray(RECORD_HEADER_BYTES), height, isKnown) ? own : null;
}

/** For a bit outside of the cells, where pages have nothing in common. */
function hasOnlyKnownCells(
  bytes: Uint8Array,
  height: number,
  isKnown: (bytes: Uint8Array) => boolean,
): boolean {
  const page = viewOf(bytes);
  const count = countOf(page, 0);
  if (count === 0 || count * (SLOT_BYTES + CELL_HEADER_BYTES) > ROOM_BYTES) return false;
  for (let index = 0; index < count; index++) {
    const cell = cellAt(page, 0, index);
    if (cell + CELL_HEADER_BYTES > PAGE_BYTES) return false;
    // A long value or a child ends its cell with the number of a slab, which is this node's own.
    const end =
      cell +
      cellBytesAt(page, cell) -
      (height > 0 || page.getUint16(cell + 2, true) >= MARK ? SLAB_NUMBER_BYTES : 0);
    if (end > PAGE_BYTES || !isKnown(bytes.subarray(cell + CELL_HEADER_BYTES, end))) return false;
  }
  return true;
}
