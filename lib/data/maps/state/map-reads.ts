import { type ByteWriter, getU64 } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { type CommandReader, limitOf } from '../../../bytes/command-reader.ts';
import type { KeyedReader } from '../../../bytes/keyed/frozen-map.ts';
import type { KeyRange } from '../../../bytes/keyed/keyed-cursor.ts';
import {
  writeArrayHeader,
  writeBool,
  writeList,
  writeNil,
  writeStrBytes,
  writeUint,
} from '../../../bytes/msgpack-in-place.ts';
import type { QueryMeta } from '../../../machine/state-machine.ts';
import { MapOp } from '../operations.ts';
import { type EntryKey, TIME_BYTES } from './entry-key.ts';
import type { Expiry } from './expiry.ts';
import { rangeOf, writeEnd } from './map-entries.ts';

/* The queries that read entries, of the present or of a view. */

const TRUE = 0xc3;
/** Maximum number of keys or timers that one query passes without returning them, so that it takes only a few milliseconds. */
export const MAX_PASSED = 20_000;

/** How one query treats expired entries. */
export interface Reading {
  readonly expiry: Expiry;
  readonly showsExpired: boolean;
  readonly meta: QueryMeta;
}

/** Writes `[revision, endMs or nil, value]`. */
export function getEntry(
  entries: KeyedReader,
  { bytes, end }: EntryKey,
  out: ByteWriter,
  { expiry, showsExpired }: Reading,
): number {
  if (!entries.find(bytes, TIME_BYTES, end) || (!showsExpired && expiry.hasExpired(entries.entry))) {
    writeNil(out);
    return Status.notFound;
  }
  const { entry } = entries;
  writeArrayHeader(out, 3);
  writeUint(out, getU64(entry.page, entry.headAt));
  writeEnd(out, expiry.endOf(entry));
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
  { expiry, showsExpired, meta }: Reading,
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
  const maxPassed = maxPassedFor(meta);
  let [found, passed] = [0, 0];
  const next = (): boolean => {
    while (passed <= maxPassed && cursor.next()) {
      if (showsExpired || !expiry.hasExpired(entry)) {
        found++;
        return true;
      }
      passed++;
    }
    return false;
  };
  writeArrayHeader(out, 3);
  writeUint(out, meta.revision);
  const moreAt = out.position;
  writeBool(out, false);
  const isFull = writeList(out, limitOf(reader), next, () => {
    const { page, headAt } = entry;
    writeArrayHeader(out, withValues ? 4 : 3);
    writeStrBytes(out, key.buffer, keyStart, key.position);
    writeUint(out, getU64(page, headAt));
    writeEnd(out, expiry.endOf(entry));
    if (last !== null && key.buffer.compare(last, 0, last.length, keyStart, key.position) === 0)
      writeNil(out);
    else if (withValues) entry.copyValue(out);
  });
  // The next page begins after the last entry of this one, so there must be one.
  if (passed > maxPassed && found === 0) awaitDeletions(meta);
  if (isFull || passed > maxPassed) out.buffer[moreAt] = TRUE;
  return Status.ok;
}

/** The state of a backup has no limit, because no timer will ever delete its entries. */
export function maxPassedFor(meta: QueryMeta): number {
  return meta.refuseAsBusy === undefined ? Infinity : MAX_PASSED;
}

export function awaitDeletions(meta: QueryMeta): void {
  meta.refuseAsBusy!('the cluster is still deleting many expired entries: try again');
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
