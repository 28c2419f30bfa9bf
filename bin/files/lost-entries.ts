import { readU32, readU64 } from '../../protocol/byte-writer.ts';
import { Kind, RECORD_HEADER_BYTES, WRITE_HEADER_BYTES } from '../../protocol/constants.ts';
import { encodeConfig } from '../../protocol/peer/config-codec.ts';
import type { EntryRange } from '../../protocol/peer/peer-log-repair.ts';
import { recordBodyBytes, recordKind } from '../../protocol/record.ts';
import { isoTime } from '../../lib/command-line/print.ts';
import { EntryKind } from '../../lib/core/types.ts';
import type {
  DoubtfulEntry,
  LostEntries,
  SalvagedLog,
  StandIn,
} from '../../lib/log/directory/salvage-log.ts';
import { describeChance } from '../../lib/log/segments/correct-record.ts';
import { covers } from '../../lib/machine/features.ts';
import { bootstrapOf } from '../../lib/node/options/options.ts';

/** Sessions that are opened in one millisecond get the numbers after it. More than this many are not looked for. */
const MAX_SESSIONS_AT_ONCE = 1000;

export function nameEntries({ first, last }: EntryRange): string {
  return first === last ? `entry ${first}` : `entries ${first} to ${last}`;
}

export function describeLost(lost: LostEntries): string {
  const after = lost.afterMs === 0 ? '' : `, after ${isoTime(lost.afterMs)}`;
  const before = lost.beforeMs === 0 ? '' : `${after === '' ? ',' : ' and'} before ${isoTime(lost.beforeMs)}`;
  return `${nameEntries(lost)}${after}${before}`;
}

export function describeDoubt({ index, size, why }: DoubtfulEntry): string {
  if (why === 'bit')
    return `CORRECTED: a bit in entry ${index}. No other copy confirms it, and ${describeChance(size)}.`;
  return why === 'unproven'
    ? `UNCERTAIN: entry ${index} matches its checksum, but its block does not.`
    : `UNCERTAIN: entry ${index} and some before it may never have been committed.`;
}

/**
 * Returns what takes the place of lost entries. Most are empty. But if the entry that opened a session were simply left out,
 * all later commands of that client would be refused; and without the one that activated features, later commands would run
 * by older rules.
 */
export function standInsFor(log: SalvagedLog): Map<number, StandIn> {
  const standIns = new Map<number, StandIn>();
  if (log.lost.length === 0) return standIns;
  const sessions = usedSessions(log);
  let features = lostFeatures(log);
  for (const lost of log.lost) {
    const { last, afterMs, beforeMs } = lost;
    const ids = sessions.filter((id) => id >= afterMs && id <= beforeMs);
    // No term begins with a batch.
    let index = lost.first + Number(lost.beginsTerm);
    if (features !== null && index <= last) {
      const body = encodeConfig({ ...(log.config ?? bootstrapOf(log.identity.members)), features });
      standIns.set(index++, { kind: EntryKind.config, timeMs: afterMs, body });
      features = null;
    }
    for (const [first, count] of runsOf(ids, last + 1 - index))
      standIns.set(index++, { kind: EntryKind.batch, timeMs: first, body: openingFrames(count) });
  }
  return standIns;
}

/** Returns the features that the node has used, if no entry that is left activates them. */
function lostFeatures({ config, identity }: SalvagedLog): readonly string[] | null {
  const used = identity.features ?? [];
  return used.every((feature) => covers(config?.features ?? [], feature)) ? null : used;
}

/** The numbers of all sessions that the remaining entries use, in ascending order. Each is the time of its opening. */
function usedSessions(log: SalvagedLog): number[] {
  const ids = new Set<number>();
  for (const record of log.salvagedRecords()) {
    if (recordKind(record, 0) !== EntryKind.batch) continue;
    const end = RECORD_HEADER_BYTES + recordBodyBytes(record, 0);
    for (let at = RECORD_HEADER_BYTES; at + WRITE_HEADER_BYTES <= end; at += 4 + readU32(record, at))
      ids.add(readU64(record, at + 16));
  }
  ids.delete(0);
  return [...ids].sort((a, b) => a - b);
}

/** Splits `ids` at their largest distances into at most `most` runs, each of which one entry can open. */
function runsOf(ids: readonly number[], most: number): (readonly [first: number, count: number])[] {
  const distance = (i: number): number => ids[i]! - (ids[i - 1] ?? 0);
  const starts = [...ids.keys()]
    .sort((a, b) => distance(b) - distance(a))
    .slice(0, most)
    .sort((a, b) => a - b);
  return starts.map((start, i) => {
    const count = ids[(starts[i + 1] ?? ids.length) - 1]! + 1 - ids[start]!;
    return [ids[start]!, Math.min(count, MAX_SESSIONS_AT_ONCE)];
  });
}

function openingFrames(count: number): Uint8Array {
  const frame = Buffer.alloc(WRITE_HEADER_BYTES);
  frame.writeUInt32LE(frame.length - 4);
  frame[4] = Kind.openSession;
  return Buffer.concat(Array.from({ length: count }, () => frame));
}
