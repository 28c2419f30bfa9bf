import { type ByteWriter, getU64 } from '../../../protocol/byte-writer.ts';
import type { KeyRange } from '../../bytes/keyed/keyed-cursor.ts';
import { prefixRange } from '../../bytes/keyed/keyed-cursor.ts';
import {
  writeArrayHeader,
  writeNil,
  writePage,
  writeStrBytes,
  writeUint,
} from '../../bytes/msgpack-in-place.ts';
import { type CommandReader, limitOf, type Slot } from '../../bytes/command-reader.ts';
import { type EntryKey, TIME_BYTES } from './entry-key.ts';
import type { MapEntries } from './map-entries.ts';

/** Maximum number of keys that one query counts, so that it takes only a few milliseconds. */
const MAX_COUNTED = 20_000;

/** Writes `[revision, more, [[key, revision, endMs or nil, value], …]]`. */
export function listEntries(
  maps: MapEntries,
  prefix: EntryKey,
  reader: CommandReader,
  out: ByteWriter,
  revision: number,
): void {
  const cursor = maps.entries.cursor(rangeOf(prefix, reader.slot('after')));
  const { isGiven, number } = reader.slot('withValues');
  const withValues = !isGiven || number === 1;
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
      writeEnd(out, getU64(page, headAt + 8));
      if (withValues) entry.copyValue(out);
    },
  );
}

/**
 * Writes `[keys, after]`: the number of keys up to `after`, where the next query continues; nil: all keys have been
 * counted.
 */
export function countKeys(maps: MapEntries, key: EntryKey, after: Slot, out: ByteWriter): void {
  writeArrayHeader(out, 2);
  if (key.end === key.nameEnd + 1 && !after.isGiven) {
    writeUint(out, maps.keysOf(key));
    writeNil(out);
    return;
  }
  const cursor = maps.entries.cursor(rangeOf(key, after));
  let counted = 0;
  while (counted < MAX_COUNTED && cursor.next()) counted++;
  writeUint(out, counted);
  if (counted < MAX_COUNTED) writeNil(out);
  else writeStrBytes(out, cursor.key.buffer, key.nameEnd + 1 - TIME_BYTES, cursor.key.position);
}

/** Writes an entry's time of expiry; nil if it has none. */
export function writeEnd(out: ByteWriter, endMs: number): void {
  if (endMs === 0) writeNil(out);
  else writeUint(out, endMs);
}

/** Returns the range of keys that begin with `prefix` and follow the key `after`. */
export function rangeOf({ bytes, nameEnd, end }: EntryKey, after: Slot): KeyRange {
  const map = bytes.subarray(TIME_BYTES, nameEnd + 1);
  return prefixRange(
    Buffer.from(bytes.subarray(TIME_BYTES, end)),
    after.isGiven ? Buffer.concat([map, after.text]) : null,
  );
}
