import type { AckOffer } from '../../../lib/core/effects.ts';
import type { DamagedEnd, StoredEnd } from '../../../lib/core/recovery/log-ends.ts';
import type { HardState, Term } from '../../../lib/core/types.ts';
import type { Entry } from './entry.ts';
import type { LossKind } from './inputs.ts';
import { Violation } from './invariants.ts';

/** What is durable on a node. */
export interface Disk {
  readonly hardState: HardState;
  readonly snapshot: Entry;
  /** If the log is damaged, this is as much of it as the node knows to have existed. */
  readonly log: Entry;
  readonly damage: Exclude<LossKind, 'voteFile' | 'olderFiles' | 'forgottenTerm' | 'noTrace'> | null;
  readonly mark: StoredEnd['mark'];
  /** The term that the node had reached when its files were replaced by older copies. */
  readonly reachedTerm?: Term;
}

export interface Write {
  readonly hardState: HardState | null;
  readonly resetTo: Entry | null;
  readonly last: Entry | null;
  readonly ack: AckOffer | null;
}

export function afterWrite(disk: Disk, { hardState, resetTo, last }: Write): Disk {
  const isReplaced = disk.damage !== null && resetTo !== null;
  if (disk.damage !== null && !isReplaced && last !== null)
    throw new Violation('damaged log untouched', 'entries are appended to a damaged log');
  return {
    ...disk,
    hardState: hardState ?? disk.hardState,
    log: last ?? resetTo ?? disk.log,
    ...(isReplaced && { damage: null, mark: 'entries' }),
  };
}

/** Returns null if the disk has not recovered from an earlier loss, or has too few entries. */
export function afterLoss(disk: Disk, loss: LossKind, entries: number): Disk | null {
  const left = disk.log.index - entries;
  if (disk.damage !== null || disk.mark !== 'none' || left < disk.snapshot.index) return null;
  const log = loss === 'wholeLog' ? disk.snapshot : disk.log.at(left);
  if (loss === 'noTrace') return { ...disk, log };
  if (loss === 'olderFiles' || loss === 'forgottenTerm')
    return {
      ...disk,
      log,
      hardState: { term: log.term, vote: 0 },
      mark: 'entries',
      ...(loss === 'olderFiles' && { reachedTerm: disk.hardState.term }),
    };
  if (loss !== 'voteFile') return { ...disk, log, damage: loss };
  return { ...disk, log, hardState: { ...disk.hardState, vote: 0 }, mark: 'votes' };
}

/** A start discards a log that does not lead to the snapshot. */
export function afterStart(disk: Disk): Disk {
  return disk.log.contains(disk.snapshot) ? disk : { ...disk, log: disk.snapshot };
}

export function endingOf({ damage, log: { index, term } }: Disk): DamagedEnd | null {
  if (damage === null || damage === 'wholeLog') return null;
  return { index, term, isExact: damage === 'knownEnd', isSeen: damage === 'seenEnd' };
}
