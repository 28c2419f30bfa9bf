import type { Index, NodeId } from '../../../core/types.ts';
import { pageBytesOf } from '../../../log/pages/named-pages.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { Holds } from '../../0-base/holds/holds.ts';
import type { SpaceGuard } from '../../1-sensors/disk-space/space-guard.ts';
import type { Applier } from '../apply/applier.ts';
import type { SnapshotSchedule } from './snapshot-schedule.ts';
import type { SnapshotTransfers } from './snapshot-transfers.ts';

/** A lagging member's entries are kept up to this share of the page files' size, because a snapshot would cost more to send. */
const KEPT_DATA_SHARE = 1 / 2;
/**
 * Every start reads the log that is kept. So if startup time is limited, and no member is known to need more, only as much is
 * kept as a transfer of the snapshot would cost, but at least this much.
 */
const MIN_KEPT_BYTES = 4 << 20;
/** The continuous backup may fall behind by this much log, or by `snapshotLogBytes` if that is more. */
const BACKUP_BYTES = 256 << 20;
/** Each entry in the log takes memory. */
const MAX_KEPT_ENTRIES = 1 << 20;

export interface CompactionDeps extends Pick<CommonDeps, 'core' | 'log' | 'options' | 'connected'> {
  readonly applier: Pick<Applier, 'applied'>;
  readonly space: Pick<SpaceGuard, 'freeBytes' | 'low'>;
  readonly transfers: Pick<SnapshotTransfers, 'pinned'>;
  readonly holds: Holds;
}

/** Decides how many of the entries that the newest snapshot covers are dropped from the log. */
export class LogCompaction {
  readonly #deps: CompactionDeps;
  readonly #schedule: Pick<SnapshotSchedule, 'roomForLog'>;
  /** Damaged data could be deleted, but a follower needs the entries after a snapshot that is being sent to it. */
  #isHeldBack = false;
  /** How much was kept for followers the last time. */
  #keepBytes = Infinity;
  /** More log than usual is kept, for a member that lacks it. */
  #keepsForAbsent = false;
  /** A full compaction is postponed, because a lagging member may have the only good copy of a page. */
  #keepsForCopy = false;
  /** The compaction that waits for the continuous backup or for a rewind; null if there is none. */
  #postponed: { readonly which: 'all' | 'old'; readonly through: Index } | null = null;

  constructor(deps: CompactionDeps, schedule: Pick<SnapshotSchedule, 'roomForLog'>) {
    this.#deps = deps;
    this.#schedule = schedule;
  }

  /** Whether entries are kept for others, so that `turn` may have something to do. */
  get isWaiting(): boolean {
    return this.#postponed !== null || this.#isHeldBack || this.#keepsForCopy || this.#keepsForAbsent;
  }

  /** Drops what was kept for others, once they no longer need it or the disk does. */
  turn(): void {
    const { log, holds, space, transfers } = this.#deps;
    const postponed = this.#postponed;
    if (postponed !== null && (space.low || holds.keepsLogAfter >= postponed.through))
      this.compact(postponed.which);
    if (this.#isHeldBack && transfers.pinned === Infinity) this.compact('all');
    if (this.#keepsForCopy && (space.low || !holds.repair.awaitsCopy)) this.compact('all');
    // The next snapshot may not fit without that space.
    if (space.low && this.#keepBytes > space.freeBytes / 2) this.compact('old');
    if (!this.#keepsForAbsent) return;
    if (space.low || this.#sharedIndex() >= (log.snapshots.latest?.meta.index ?? 0)) this.compact('old');
  }

  /**
   * Drops entries that the newest snapshot covers. `old` keeps the last ones: a follower that was away for a moment
   * should get entries, not a whole snapshot. The limit in bytes keeps a dead peer from preventing compaction.
   */
  compact(which: 'all' | 'old'): void {
    const { applier, core, log, options, holds, space, transfers } = this.#deps;
    const snapshot = log.snapshots.latest;
    if (snapshot === null || (options.catchUpBy === 'log' && which === 'old')) return;
    const isAll =
      which === 'all' ||
      options.catchUpBy === 'snapshot' ||
      this.#postponed?.which === 'all' ||
      this.#keepsForCopy;
    // A rewind that is reading an older snapshot needs the entries after that one, so the next turn tries again.
    if (core.installing && core.state.installing!.index < snapshot.meta.index) {
      this.#postponed = { which: isAll ? 'all' : 'old', through: 0 };
      return;
    }
    const awaitsCopy = !space.low && holds.repair.awaitsCopy;
    // The newest snapshot may be a leader's that arrived while this node was writing its own, and may not be installed
    // yet. The entries that it covers beyond the commit index may still have another term here, and those that are not
    // applied must still be read.
    let through: Index = Math.min(snapshot.meta.index, core.commitIndex, core.durableIndex, applier.applied);
    let kept = 0;
    const roomForLog = space.low ? space.freeBytes / 2 : this.#schedule.roomForLog;
    const keepBytes = isAll ? 0 : Math.min(options.snapshotLogBytes, roomForLog) / 4;
    this.#keepBytes = keepBytes;
    const transferBytes = Math.max(MIN_KEPT_BYTES, snapshot.sizeBytes + pageBytesOf(snapshot));
    const usualBytes = options.snapshotReplayMs < Infinity ? Math.min(keepBytes, transferBytes) : keepBytes;
    while (through > core.prevIndex && kept < usualBytes) kept += core.sizeAt(through--);
    const usual = through;
    const worthBytes = isAll || space.low ? 0 : KEPT_DATA_SHARE * pageBytesOf(snapshot);
    const mostBytes = Math.max(keepBytes, Math.min(awaitsCopy ? Infinity : worthBytes, roomForLog / 2));
    const lowest = Math.max(core.prevIndex, this.#sharedIndex(), through - MAX_KEPT_ENTRIES);
    while (through > lowest && kept < mostBytes) kept += core.sizeAt(through--);
    this.#keepsForAbsent = through < usual;
    this.#keepsForCopy = this.#keepsForAbsent && isAll;
    // The log kept for the backup is limited, so that a long outage of the store cannot fill the disk. The
    // backup then gets a new base.
    const withoutBackup = through;
    const shipped = Math.max(core.prevIndex, holds.keepsLogAfter, through - MAX_KEPT_ENTRIES);
    const backupBytes = space.low
      ? 0
      : Math.min(Math.max(options.snapshotLogBytes, BACKUP_BYTES), roomForLog / 2);
    while (through > shipped && kept < backupBytes) kept += core.sizeAt(through--);
    this.#postponed =
      through < withoutBackup ? { which: isAll ? 'all' : 'old', through: withoutBackup } : null;
    // A snapshot that is being sent is useless without the entries after it.
    if (isAll) this.#isHeldBack = transfers.pinned < through;
    through = Math.min(through, transfers.pinned);
    // The core may have been compacted to this index already, while the segment that ends there was still being
    // written.
    if (through <= core.prevIndex && !isAll) return;
    core.compact(through);
    log.compact(through);
  }

  /**
   * Drops the entries up to `index`, which the newest snapshot covers, even if a member that is down lacks them. Returns who
   * needs them first; null if nobody does.
   */
  dropThrough(index: Index): string | null {
    const { connected, core, log, holds, transfers } = this.#deps;
    if (holds.keepsLogAfter < index) return 'the continuous backup';
    const lags = (id: NodeId): boolean => connected.has(id) && (core.progressOf(id)?.match ?? 0) < index;
    if (
      transfers.pinned < index ||
      (core.role === 'leader' && core.config.members.some(({ id }) => lags(id)))
    )
      return 'a member that is catching up';
    if (index > core.prevIndex) core.compact(index);
    log.compact(core.prevIndex);
    return null;
  }

  /** Returns the last entry that all members have. A follower assumes that a connected member has all, and any other none. */
  #sharedIndex(): Index {
    const { connected, core, holds, options } = this.#deps;
    // The member with the last copy may have only just connected, and this node may be the next leader.
    if (core.role !== 'leader' && holds.repair.awaitsCopy) return 0;
    const hasUpTo = (id: NodeId): Index =>
      core.role === 'leader' ? (core.progressOf(id)?.match ?? 0) : connected.has(id) ? Infinity : 0;
    return Math.min(...core.config.members.map(({ id }) => (id === options.id ? Infinity : hasUpTo(id))));
  }
}
