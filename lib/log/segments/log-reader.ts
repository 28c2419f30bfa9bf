import { recordIndex, recordTerm } from '../../../protocol/record.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Index } from '../../core/types.ts';
import { type Disk, readFully } from '../disk/disk.ts';
import type { LogImage, Segment } from './log-image.ts';
import type { LogSlice } from '../log-store.ts';
import { verifyRecord } from './log-record.ts';

/** Entries that are further apart than this are read separately, because dead entries lie between them. */
const MAX_GAP_BYTES = 4096;

/**
 * Reads entries `from … to`, as many as fit `maxBytes` and at least one, from all segments that hold them. They are
 * read into `into` if it is large enough, otherwise into fresh memory. Throws `LOG_DAMAGED` if the bytes are not those
 * that were written.
 */
export function readEntries(
  disk: Disk,
  image: LogImage,
  from: Index,
  to: Index,
  maxBytes: number,
  into: Uint8Array | null = null,
): LogSlice {
  if (from <= image.prevIndex || from > to || to > image.lastIndex) {
    throw new RangeError(
      `entries ${from} to ${to} are not in the log (${image.prevIndex + 1} to ${image.lastIndex})`,
    );
  }
  let last = from - 1;
  let bytes = 0;
  /** Upper bound for the bytes that lie between the entries and are read with them. */
  let gaps = 0;
  let end = 0;
  let segment = segmentOf(image, from);
  while (last < to) {
    if (!segment.has(last + 1)) segment = segmentOf(image, last + 1);
    const size = segment.sizeOf(last + 1);
    if (last >= from && bytes + size > maxBytes) break;
    const offset = segment.offsetOf(last + 1);
    if (isOneRead(end, offset)) gaps += offset - end;
    end = offset + size;
    bytes += size;
    last++;
  }
  const room = bytes + gaps;
  const out = into !== null && into.length >= room ? into : new Uint8Array(room);
  let at = 0;
  for (let index = from; index <= last;) {
    segment = segmentOf(image, index);
    const until = Math.min(last, segment.first + segment.count - 1);
    at = readRun(disk, segment, index, until, out, at);
    index = until + 1;
  }
  const slice = out.subarray(0, bytes);
  verify(image, from, last, slice);
  return { first: from, last, bytes: slice };
}

/** Whether an entry at `offset` is read together with the one before it, which ends at `end`. */
function isOneRead(end: number, offset: number): boolean {
  return offset >= end && offset - end <= MAX_GAP_BYTES;
}

function segmentOf(image: LogImage, index: Index): Segment {
  const segment = image.find(index);
  if (segment === undefined) throw new CordwoodError('LOG_DAMAGED', `entry ${index} is in no segment`);
  return segment;
}

/** Copies entries of one segment to `out`; returns where they end there. */
function readRun(
  disk: Disk,
  segment: Segment,
  from: Index,
  to: Index,
  out: Uint8Array,
  start: number,
): number {
  const fd = disk.open(segment.path, 'read');
  try {
    let at = start;
    for (let index = from; index <= to;) {
      const first = index;
      let end = segment.offsetOf(index) + segment.sizeOf(index);
      while (++index <= to) {
        const offset = segment.offsetOf(index);
        if (!isOneRead(end, offset)) break;
        end = offset + segment.sizeOf(index);
      }
      at = readStretch(disk, fd, segment, first, index - 1, end, out, at);
    }
    return at;
  } finally {
    disk.close(fd);
  }
}

/** Makes a single read, then moves the entries together, so that block headers and terms between them drop out. */
function readStretch(
  disk: Disk,
  fd: number,
  segment: Segment,
  from: Index,
  to: Index,
  end: number,
  out: Uint8Array,
  start: number,
): number {
  const offset = segment.offsetOf(from);
  const length = end - offset;
  if (readFully(disk, fd, out, start, length, offset) !== length) {
    throw new CordwoodError('LOG_DAMAGED', `${segment.path} ends before entry ${to}`);
  }
  let at = start;
  for (let index = from; index <= to; index++) {
    const found = start + segment.offsetOf(index) - offset;
    const size = segment.sizeOf(index);
    if (found !== at) out.copyWithin(at, found, found + size);
    at += size;
  }
  return at;
}

function verify(image: LogImage, from: Index, last: Index, bytes: Uint8Array): void {
  let at = 0;
  for (let index = from; index <= last; index++) {
    const size = verifyRecord(bytes, at, bytes.length);
    if (size === 0 || recordIndex(bytes, at) !== index || recordTerm(bytes, at) !== image.termAt(index)) {
      throw new CordwoodError('LOG_DAMAGED', `entry ${index} no longer matches its checksum`);
    }
    at += size;
  }
}
