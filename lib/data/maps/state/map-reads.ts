import { type ByteWriter, getU64 } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { type CommandReader, limitOf } from '../../../bytes/command-reader.ts';
import type { KeyedReader } from '../../../bytes/keyed/frozen-map.ts';
import type { KeyRange } from '../../../bytes/keyed/keyed-cursor.ts';
import {
  writeArrayHeader,
  writeNil,
  writePage,
  writeStrBytes,
  writeUint,
} from '../../../bytes/msgpack-in-place.ts';
import { MapOp } from '../operations.ts';
import { type EntryKey, TIME_BYTES } from './entry-key.ts';
import { endOf, hasExpired, rangeOf, writeEnd } from './map-entries.ts';

/* The queries that read entries, of the present or of a view. */

/** Writes `[revision, endMs or nil, value]`. With `clock`, an entry that has expired is not found. */
export function getEntry(
  entries: KeyedReader,
  { bytes, end }: EntryKey,
  out: ByteWriter,
  clock: { readonly timeMs: number } | null,
): number {
  // Reading the clock takes time, and most entries do not expire.
  if (
    !entries.find(bytes, TIME_BYTES, end) ||
    (clock !== null && endOf(entries.entry) > 0 && hasExpired(entries.entry, clock.timeMs))
  ) {
    writeNil(out);
    return Status.notFound;
  }
  const { entry } = entries;
  writeArrayHeader(out, 3);
  writeUint(out, getU64(entry.page, entry.headAt));
  writeEnd(out, endOf(entry));
  entry.copyValue(out);
  return Status.ok;
}

/** Answers the `list`, `listBack` or `listUpTo` that `reader` has read: `[revision, more, [[key, revision, endMs or nil, value], …]]`. */
export function listEntries(
  entries: KeyedReader,
  op: number,
  prefix: EntryKey,
  reader: CommandReader,
  out: ByteWriter,
  revision: number,
): number {
  const isBounded = op !== MapOp.list;
  const cursor = entries.cursor(
    isBounded
      ? { ...rangeUpToLast(prefix, reader), reverse: op === MapOp.listBack }
      : rangeOf(prefix, reader.slot('after')),
  );
  const { isGiven, number } = reader.slot('withValues');
  const withValues = isBounded || !isGiven || number === 1;
  // A transaction needs only the revision of its bound, and must not fail if that value is lost.
  const last = isBounded && reader.slot('last').isGiven ? reader.slot('last').text : null;
  const { entry, key } = cursor;
  const keyStart = prefix.nameEnd + 1 - TIME_BYTES;
  writeArrayHeader(out, 3);
  writeUint(out, revision);
  writePage(
    out,
    limitOf(reader),
    () => cursor.next(),
    () => {
      const { page, headAt } = entry;
      writeArrayHeader(out, withValues ? 4 : 3);
      writeStrBytes(out, key.buffer, keyStart, key.position);
      writeUint(out, getU64(page, headAt));
      writeEnd(out, endOf(entry));
      if (last !== null && key.buffer.compare(last, 0, last.length, keyStart, key.position) === 0)
        writeNil(out);
      else if (withValues) entry.copyValue(out);
    },
  );
  return Status.ok;
}

/** Returns the keys that begin with `prefix`, follow the field `after` and do not follow the field `last`. */
export function rangeUpToLast(prefix: EntryKey, reader: CommandReader): KeyRange {
  const range = rangeOf(prefix, reader.slot('after'));
  const last = reader.slot('last');
  if (!last.isGiven) return range;
  const before = Buffer.concat([
    prefix.bytes.subarray(TIME_BYTES, prefix.nameEnd + 1),
    last.text,
    Buffer.of(0),
  ]);
  return Buffer.compare(before, range.before!) < 0 ? { ...range, before } : range;
}
