import type { EntryRange } from '../../../protocol/peer/peer-log-repair.ts';
import { frameSession } from '../../../protocol/client/client-frame.ts';
import { encodeOwnWrite } from '../../../protocol/client/write-frame.ts';
import { Kind } from '../../../protocol/constants.ts';
import { encodeConfig } from '../../../protocol/peer/config-codec.ts';
import { type Config, EntryKind } from '../../core/types.ts';
import { frameStarts } from '../frame-starts.ts';

/** Sessions that one entry opens get consecutive IDs from the entry's time on. A stand-in opens at most this many. */
const MAX_SESSIONS_AT_ONCE = 1000;

/** Entries of which no directory has a good copy, and the times of their neighbours. A time is 0 if there is none. */
export interface LostEntries extends EntryRange {
  readonly afterMs: number;
  readonly beforeMs: number;
  /** Whether a leader's first entry is among them. */
  readonly beginsTerm: boolean;
}

/** What takes the place of a lost entry. */
export interface StandIn {
  readonly kind: EntryKind;
  readonly timeMs: number;
  readonly body: Uint8Array;
}

/**
 * Returns the stand-ins for lost entries. Most lost entries can be left empty. But without the entry that
 * opened a session, all later commands of that client would be refused, and without the entry that activated
 * features, later commands would run by older rules. `records` are the remaining entries, and `config` has
 * the activated features if their entry was lost.
 */
export function standInsOf(
  ranges: readonly LostEntries[],
  records: Iterable<Uint8Array>,
  config: Config | null,
): Map<number, StandIn> {
  const standIns = new Map<number, StandIn>();
  if (ranges.length === 0) return standIns;
  const sessions = usedSessions(records);
  for (const lost of ranges) {
    const { last, afterMs, beforeMs } = lost;
    const ids = sessions.filter((id) => id >= afterMs && id <= beforeMs);
    // No term begins with a batch.
    let index = lost.first + Number(lost.beginsTerm);
    if (config !== null && index <= last) {
      const body = encodeConfig(config);
      standIns.set(index++, { kind: EntryKind.config, timeMs: afterMs, body });
      config = null;
    }
    for (const [first, count] of runsOf(ids, last + 1 - index))
      standIns.set(index++, { kind: EntryKind.batch, timeMs: first, body: openingFrames(count) });
  }
  return standIns;
}

/** The numbers of all sessions that the remaining entries use, in ascending order. Each is the time of its opening. */
function usedSessions(records: Iterable<Uint8Array>): number[] {
  const ids = new Set<number>();
  for (const record of records) for (const at of frameStarts(record)) ids.add(frameSession(record, at));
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
  const frame = encodeOwnWrite(Kind.openSession);
  return Buffer.concat(Array.from({ length: count }, () => frame));
}
