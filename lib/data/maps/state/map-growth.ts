import type { KeyedCursor } from '../../../bytes/keyed/keyed-cursor.ts';
import type { MapCommand } from './map-command.ts';
import { TIME_BYTES } from './entry-key.ts';
import { HEAD_BYTES, type MapEntries, rangeOf } from './map-entries.ts';

/* By how many bytes a command that has been read would enlarge what is stored. */

/** For a `clearAtOnce`. */
export function growthOfClear(maps: MapEntries, command: MapCommand): number {
  return command.completeKey(command.prefix)
    ? -firstBytes(maps.entries.cursor(rangeOf(command.key, null)))
    : 0;
}

/** Returns `Infinity` if a step is not valid. */
export function growthOfTransaction(maps: MapEntries, command: MapCommand, bytes: Uint8Array): number {
  if (command.putBytes(bytes) < 0) return Infinity;
  // Only the last change of each key counts.
  const byKey = new Map<string, number>();
  command.eachStep(bytes, command.steps, (isPut) =>
    byKey.set(
      command.key.bytes.toString('latin1', TIME_BYTES, command.key.end),
      storedGrowth(maps, command, isPut),
    ),
  );
  return [...byKey.values()].reduce((sum, growth) => sum + growth, 0);
}

/** Returns by how many bytes the put or deletion that was read enlarges the entries. */
export function growthOfChange(maps: MapEntries, command: MapCommand, isPut: boolean): number {
  const before = maps.revisionOf(command.key) === 0 ? 0 : command.key.end + maps.entries.entry.valueBytes;
  return (isPut ? command.entryBytes() : 0) - before;
}

/** Like `growthOfChange`, with the head of an entry that comes or goes. */
export function storedGrowth(maps: MapEntries, command: MapCommand, isPut: boolean): number {
  const exists = maps.revisionOf(command.key) > 0;
  return growthOfChange(maps, command, isPut) + HEAD_BYTES * (Number(isPut) - Number(exists));
}

/** Whether the put that was read prolongs an entry and adds nothing. If that were refused, kept entries would end. */
export function isRenewal(maps: MapEntries, command: MapCommand): boolean {
  if (!command.ttl.isGiven || !command.completeKey(command.keyInMap)) return false;
  return growthOfChange(maps, command, true) <= 0 && maps.entryEndMs > 0;
}

/** Returns the size of the first entries. A lower bound for all is enough, and reads few pages. */
function firstBytes(cursor: KeyedCursor): number {
  let bytes = 0;
  for (let i = 0; i < 100 && cursor.next(); i++) bytes += cursor.entry.keyBytes + cursor.entry.valueBytes;
  return bytes;
}
