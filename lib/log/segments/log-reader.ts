import { recordIndex, recordTerm } from '../../../protocol/record.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Index } from '../../core/types.ts';
import { diskErrorCode } from '../disk/disk-error.ts';
import { type Disk, readFully, withFile } from '../disk/disk.ts';
import type { LogImage, Segment } from './log-image.ts';
import type { LogSlice } from '../log-store.ts';
import { verifyRecord } from './log-record.ts';

/** Entries that are further apart than this are read separately, because dead entries lie between them. */
const MAX_GAP_BYTES = 4096;

/**
 * Reads entries `from … to`, as many as fit `maxBytes` and at least one, from all segments that hold them. They are
 * read into `into` if it is large enough, otherwise into fresh memory. They end before an entry whose bytes are not
 * those that were written. If that is the first, this throws `LOG_DAMAGED`.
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
  const stretches = stretchesOf(image, from, to, maxBytes);
  try {
    return readStretches(disk, image, stretches, into);
  } catch (error) {
    const { last } = stretches.at(-1)!;
    if (last === from || diskErrorCode(error) !== 'EIO') throw error;
    // The entries before a bad sector can still be read.
    return readEntries(disk, image, from, Math.floor((from + last) / 2), maxBytes, into);
  }
}

function readStretches(
  disk: Disk,
  image: LogImage,
  stretches: readonly Stretch[],
  into: Uint8Array | null,
): LogSlice {
  const room = stretches.reduce((sum, { start, end }) => sum + end - start, 0);
  const out = into !== null && into.length >= room ? into : new Uint8Array(room);
  let at = 0;
  for (const segment of new Set(stretches.map((stretch) => stretch.segment))) {
    withFile(disk, disk.open(segment.path, 'read'), (fd) => {
      for (const stretch of stretches)
        if (stretch.segment === segment) at = readStretch(disk, fd, stretch, out, at);
    });
  }
  return wholePart(image, {
    first: stretches[0]!.first,
    last: stretches.at(-1)!.last,
    bytes: out.subarray(0, at),
  });
}

/** Entries that are fetched with one read. They are in the bytes `[start, end)` of a segment. */
interface Stretch {
  readonly segment: Segment;
  readonly first: Index;
  last: Index;
  readonly start: number;
  end: number;
}

function stretchesOf(image: LogImage, from: Index, to: Index, maxBytes: number): Stretch[] {
  const stretches: Stretch[] = [];
  let bytes = 0;
  for (let index = from; index <= to; index++) {
    const stretch = stretches.at(-1);
    const segment = stretch?.segment.has(index) === true ? stretch.segment : image.find(index);
    if (segment === undefined) throw new CordwoodError('LOG_DAMAGED', `entry ${index} is in no segment`);
    const start = segment.offsetOf(index);
    const end = start + segment.sizeOf(index);
    bytes += end - start;
    if (index > from && bytes > maxBytes) break;
    if (stretch?.segment === segment && start - stretch.end <= MAX_GAP_BYTES) {
      stretch.last = index;
      stretch.end = end;
    } else stretches.push({ segment, first: index, last: index, start, end });
  }
  return stretches;
}

/**
 * Reads a stretch to `out` at `into`, then moves its entries together, so that block headers and terms between them drop
 * out. Returns where they end.
 */
function readStretch(disk: Disk, fd: number, stretch: Stretch, out: Uint8Array, into: number): number {
  const { segment, first, last, start, end } = stretch;
  if (readFully(disk, fd, out, into, end - start, start) !== end - start)
    throw new CordwoodError('LOG_DAMAGED', `${segment.path} ends before entry ${last}`);
  let at = into;
  for (let index = first; index <= last; index++) {
    const found = into + segment.offsetOf(index) - start;
    const size = segment.sizeOf(index);
    if (found !== at) out.copyWithin(at, found, found + size);
    at += size;
  }
  return at;
}

function wholePart(image: LogImage, slice: LogSlice): LogSlice {
  const { first, last, bytes } = slice;
  let at = 0;
  for (let index = first; index <= last; index++) {
    const size = verifyRecord(bytes, at, bytes.length);
    if (size === 0 || recordIndex(bytes, at) !== index || recordTerm(bytes, at) !== image.termAt(index)) {
      if (index > first) return { first, last: index - 1, bytes: bytes.subarray(0, at) };
      throw new CordwoodError('LOG_DAMAGED', `entry ${index} no longer matches its checksum`);
    }
    at += size;
  }
  return slice;
}
