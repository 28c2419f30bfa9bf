import type { EntryRange } from '../../../protocol/peer/peer-log-repair.ts';
import { isoTime } from '../../command-line/print.ts';
import { EntryKind } from '../../core/types.ts';
import type { DoubtfulEntry, SalvagedLog } from '../../log/directory/salvage-log.ts';
import { type LostEntries, type StandIn, standInsOf } from '../../log/repair/stand-ins.ts';
import { describeChance } from '../../log/segments/correct-record.ts';
import { covers } from '../../machine/features.ts';
import { encodeRestoration, Restoration } from '../../machine/sessions/restoration.ts';
import { bootstrapOf } from '../../node/0-base/options/options.ts';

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
    return (
      `CORRECTED: a bit in entry ${index} had flipped. No other copy ` +
      `confirms the correction, and ${describeChance(size)}.`
    );
  return why === 'unproven'
    ? `UNCERTAIN: entry ${index} matches its checksum, but the log block that contains it does not.`
    : `UNCERTAIN: entry ${index} and some earlier entries may never have been committed.`;
}

/**
 * See `standInsOf`. The last entry of each lost range, unless it already has a stand-in, tells the new
 * cluster of the loss.
 */
export function standInsFor(log: SalvagedLog): Map<number, StandIn> {
  const features = log.lost.length === 0 ? null : lostFeatures(log);
  const config = features && { ...(log.config ?? bootstrapOf(log.identity.members)), features };
  const standIns = standInsOf(log.lost, log.salvagedRecords(), config);
  const body = encodeRestoration(Restoration.afterLoss);
  for (const { afterMs, beginsTerm, first, last } of log.lost)
    if (!standIns.has(last) && (last > first || !beginsTerm) && last < log.lastIndex)
      standIns.set(last, { kind: EntryKind.noop, timeMs: afterMs, body });
  return standIns;
}

/**
 * Returns the features that the node has used if the surviving entries do not activate them all; otherwise
 * null.
 */
function lostFeatures({ config, identity }: SalvagedLog): readonly string[] | null {
  const used = identity.features ?? [];
  return used.every((feature) => covers(config?.features ?? [], feature)) ? null : used;
}
