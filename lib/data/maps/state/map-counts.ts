import { type ByteWriter, getU64 } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { type CommandReader, limitOf, type Slot } from '../../../bytes/command-reader.ts';
import { prefixRange } from '../../../bytes/keyed/keyed-cursor.ts';
import {
  writeArrayHeader,
  writeList,
  writeNil,
  writeStrBytes,
  writeUint,
} from '../../../bytes/msgpack-in-place.ts';
import { type EntryKey, TIME_BYTES } from './entry-key.ts';
import { type MapEntries, rangeOf } from './map-entries.ts';
import { awaitDeletions, MAX_PASSED, maxPassedFor, type Reading } from './map-reads.ts';

/*
 * The queries that count keys. The stored size of a map includes its expired entries. The timers that are due name exactly
 * those, and there are few of them, except for a while after a long outage.
 */

/**
 * Writes `[keys, after]`: the number of keys up to `after`, where the next query continues; nil: all keys have been
 * counted.
 */
export function countKeys(
  maps: MapEntries,
  key: EntryKey,
  after: Slot,
  out: ByteWriter,
  reading: Reading,
): number {
  writeArrayHeader(out, 2);
  const isWhole = key.end === key.nameEnd + 1 && !after.isGiven;
  const expired = isWhole ? expiredByMap(maps, key.bytes.subarray(TIME_BYTES, key.end), reading) : null;
  if (expired !== null) {
    const [count = 0] = expired.values();
    writeUint(out, maps.keysOf(key) - count);
    writeNil(out);
    return Status.ok;
  }
  const cursor = maps.entries.cursor(rangeOf(key, after));
  let [passed, counted] = [0, 0];
  for (; passed < MAX_PASSED && cursor.next(); passed++)
    if (reading.showsExpired || !reading.expiry.hasExpired(cursor.entry)) counted++;
  writeUint(out, counted);
  if (passed < MAX_PASSED) writeNil(out);
  else writeStrBytes(out, cursor.key.buffer, key.nameEnd + 1 - TIME_BYTES, cursor.key.position);
  return Status.ok;
}

/** Answers the `maps` that `reader` has read: `[[name, keys], …]`. A map whose entries have all expired does not exist. */
export function listMaps(maps: MapEntries, reader: CommandReader, out: ByteWriter, reading: Reading): number {
  const [prefix, after] = [reader.slot('prefix').text, reader.slot('after')];
  const expired = expiredByMap(maps, prefix, reading);
  const cursor = maps.names.cursor(prefixRange(prefix, after.isGiven ? after.text : null));
  const { entry, key } = cursor;
  let [size, left] = [0, maxPassedFor(reading.meta)];
  const next = (): boolean => {
    while (cursor.next()) {
      size = getU64(entry.page, entry.headAt);
      if (expired === null) {
        if ((left -= size) < 0) return false;
        size -= expiredIn(maps, key.buffer.subarray(0, key.position), reading);
      } else if (expired.size > 0) size -= expired.get(key.buffer.toString('latin1', 0, key.position)) ?? 0;
      if (size > 0) return true;
    }
    return false;
  };
  writeList(out, limitOf(reader), next, () => {
    writeArrayHeader(out, 2);
    writeStrBytes(out, key.buffer, 0, key.position);
    writeUint(out, size);
  });
  if (left < 0) awaitDeletions(reading.meta);
  return Status.ok;
}

/**
 * Counts the expired entries whose `EntryKey` begins with `prefix`, by the name of their map in Latin-1. Returns null if too many
 * timers are due.
 */
function expiredByMap(
  { entries, times }: MapEntries,
  prefix: Buffer,
  { expiry, showsExpired, meta }: Reading,
): Map<string, number> | null {
  const counts = new Map<string, number>();
  if (showsExpired || times.isEmpty || !times.isDue(expiry.timeMs)) return counts;
  const maxPassed = maxPassedFor(meta);
  if (times.due(expiry.timeMs).skip(maxPassed + 1) > maxPassed) return null;
  for (const cursor = times.due(expiry.timeMs); cursor.next();) {
    const { buffer, position } = cursor.key;
    if (prefix.compare(buffer, TIME_BYTES, Math.min(position, TIME_BYTES + prefix.length)) !== 0) continue;
    if (expiry.isInGrace && entries.find(buffer, TIME_BYTES, position) && !expiry.hasExpired(entries.entry))
      continue;
    const name = buffer.toString('latin1', TIME_BYTES, buffer.indexOf(0, TIME_BYTES));
    counts.set(name, (counts.get(name) ?? 0) + 1);
  }
  return counts;
}

function expiredIn({ entries }: MapEntries, name: Buffer, { expiry }: Reading): number {
  let count = 0;
  for (const cursor = entries.cursor(prefixRange(Buffer.concat([name, Buffer.of(0)]), null)); cursor.next();)
    if (expiry.hasExpired(cursor.entry)) count++;
  return count;
}
