import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Limits, Status } from '../../../../protocol/constants.ts';
import {
  MAX_WHOLE_RANGE_BYTES,
  MAX_WHOLE_RANGE_VALUES,
  maxEncodedRangeBytes,
} from '../../../../protocol/operations/whole-range.ts';
import { type CommandReader, limitOf } from '../../../bytes/command-reader.ts';
import {
  msgpackEnd,
  patchWideArrayHeader,
  writeArrayHeader,
  writeNil,
  writeText,
  writeUint,
  writeWideArrayHeader,
} from '../../../bytes/msgpack-in-place.ts';
import { refuseWith } from '../../../machine/shared/refusals.ts';
import { depthsOf, MAX_RANGE_PAGE_VALUES, MAX_RESULT_BYTES, wholeRangeCount } from '../operations.ts';
import type { StackStream } from './stack-stream.ts';

/** How much of the log a table of stacks has seen. It is not part of the state. */
export class LogProgress {
  /** The index of the last command or range query. */
  index = 0;
  /** An index at which the data from the snapshot, if any, was already there. */
  restoredAt: number = Infinity;

  advance(index: number): void {
    this.index = index;
    this.restoredAt = Math.min(this.restoredAt, index);
  }
}

/**
 * Where a range continues. Any node can tell from a cursor whether the values below it are still the same. The checksum covers
 * the bytes down to the next seam, and the bytes below that seam are unchanged if the seam already existed at `index`.
 *
 * A trim may remove some of those bytes, or move the seams. But only a pop lets a position get other bytes, so a cursor is
 * also valid on a node that knows that no pop has reached below it.
 */
type Cursor = [id: number, index: number, size: number, left: number, position: number, checksum: number];

const CURSOR = /^[0-9a-z]{1,11}(-[0-9a-z]{1,11}){5}$/;

/** Answers the `range` query that `reader` has read, with `[size, values, next]`. */
export function writeRange(
  stream: StackStream | undefined,
  reader: CommandReader,
  progress: LogProgress,
  out: ByteWriter,
): number {
  const after = reader.slot('after');
  const limit = limitOf(reader);
  if (after.end > after.start) {
    const text = after.text.toString('latin1');
    if (!CURSOR.test(text)) return refuseWith(out, Status.badCommand, 'notStackCursor');
    const cursor = text.split('-').map((digits) => parseInt(digits, 36)) as Cursor;
    if (stream === undefined || !isUnchanged(stream, cursor, progress)) return refuseChanged(out);
    const [, , size, left, position] = cursor;
    return writePage(stream, { size, left, position }, limit, progress, out);
  }
  if (stream === undefined) {
    writeNil(out);
    return Status.notFound;
  }
  const { size } = stream.layout;
  const [from, to] = depthsOf(size, reader.slot('start').number, reader.slot('stop').number);
  const position = from === to ? stream.end : stream.positionAt(from);
  return writePage(stream, { size, left: to - from, position }, limit, progress, out);
}

function isUnchanged(
  stream: StackStream,
  [id, index, , , position, checksum]: Cursor,
  progress: LogProgress,
): boolean {
  if (id !== stream.layout.id || index > progress.index) return false;
  if (position <= stream.floor || position > stream.end) return false;
  if (stream.floor > 0 && position <= (stream.layout.unpoppedSince?.(index) ?? 0)) return true;
  const seam = stream.seamBelow(position);
  if (seam !== undefined && (seam.addedAt || progress.restoredAt) > index) return false;
  return stream.checksumBelow(position) === checksum;
}

function writePage(
  stream: StackStream,
  { size, left, position }: { size: number; left: number; position: number },
  limit: number,
  { index }: LogProgress,
  out: ByteWriter,
): number {
  const wholeCount = wholeRangeCount(limit);
  const wanted = Math.min(left, wholeCount ?? limit);
  const isWhole = wholeCount !== null && wanted <= MAX_WHOLE_RANGE_VALUES;
  const maxCount = isWhole ? wanted : Math.min(wanted, MAX_RANGE_PAGE_VALUES);
  const maxBytes = isWhole ? maxEncodedRangeBytes(wanted) : MAX_RESULT_BYTES;
  if (isWhole) stream.preload(position, maxCount, MAX_WHOLE_RANGE_BYTES);
  const before = out.position;
  writeArrayHeader(out, 3);
  writeUint(out, size);
  const header = out.position;
  writeWideArrayHeader(out, 0);
  let count = 0;
  for (; count < maxCount; count++) {
    position = stream.copyShortItems(position, maxCount - count, out, header + maxBytes);
    count += stream.copiedValues;
    if (count === maxCount) break;
    const start = stream.itemBelow(position);
    if (start >= 0 && count > 0 && out.position - header + stream.valueBytes > maxBytes) break;
    if (start < 0 || !copyValue(stream, start, out)) {
      out.position = before;
      return refuseChanged(out);
    }
    position = start;
  }
  patchWideArrayHeader(out, header, count);
  if (count === left) writeNil(out);
  else {
    stream.layout.noteCursor?.(index);
    const next: Cursor = [
      stream.layout.id,
      index,
      size,
      left - count,
      position,
      stream.checksumBelow(position),
    ];
    writeText(out, next.map((number) => number.toString(36)).join('-'));
  }
  return Status.ok;
}

/** Returns false if the bytes are not a value: a cursor comes from a client, and may point into the middle of an item. */
function copyValue(stream: StackStream, position: number, out: ByteWriter): boolean {
  const length = stream.valueBytes;
  if (length > Limits.maxFrameBytes) return false;
  out.ensure(length);
  const at = out.position;
  stream.copy(position, length, out.buffer, at);
  out.position += length;
  return msgpackEnd(out.buffer, at, out.position, Limits.maxValueDepth) === out.position;
}

function refuseChanged(out: ByteWriter): number {
  return refuseWith(out, Status.conflict, 'stackChanged');
}
