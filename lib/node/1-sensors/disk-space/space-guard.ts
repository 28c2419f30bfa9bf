import { AMPLE } from '../../../bytes/paging/disk-room.ts';
import { canWrite } from '../../../core/quorum.ts';
import { EntryKind, type Message, type NodeId } from '../../../core/types.ts';
import { type DiskSpace, fullMark, lowMark } from '../../../log/disk/disk.ts';
import type { CommonDeps } from '../common-deps.ts';
import { GrowthDetector } from './growth-detector.ts';
import { sizeOf } from '../../../machine/faults/callback-faults.ts';

/** Free space must exceed a mark by this factor before the node accepts anything again. */
export const HYSTERESIS = 1.25;

/**
 * Page files give space back only by being copied. With less slack than this share of the data, each file has so little
 * garbage that this takes forever; and there must be room for a few files.
 */
const SLACK_SHARE = 1 / 20;
const SLACK_FILES = 3;
/** The next snapshot may be this much larger than the last: pages that have moved make its tables longer. */
const SNAPSHOT_GROWTH = 1.25;

/** Caches leave this many low marks free above the low mark, but no more than this share of the disk. */
const CACHE_HEADROOM_MARKS = 2;
const CACHE_HEADROOM_SHARE = 0.15;

export type SpaceGuardDeps = Pick<CommonDeps, 'core' | 'log' | 'options' | 'reports' | 'state'>;

/**
 * Protects a node whose disk fills up. Below the first mark, a leader accepts no more data and makes way for a node
 * that has space (`HandOver`). There is still space for votes, configurations, compaction and commands that free space.
 * Below the second mark, a follower accepts no more batches either, and the leader continues with the others. When
 * there is space again, the node accepts everything again.
 *
 * Cache writes are refused well above the first mark. Members on one volume store the same data, so each plans with an
 * equal share of the free space: `spareBytes`, `markBytes` and `cacheRoomBytes` refer to that share.
 */
export class SpaceGuard {
  /** The free space that would be left after a snapshot by reference, as of the last `review`. */
  spareBytes: number = Infinity;
  /** How much of the spare space caches may still use, as of the last `review`. It can be negative. */
  cacheRoomBytes: number = Infinity;
  /** Whether this node has no disk space for cache writes. */
  refusesCaches = false;
  /** The number of members that use this node's volume, including this node. */
  sharers = 1;
  /** Set by `SpaceReclaimer`: how much of the used space is about to be freed, and whether batches must wait for that. */
  returningBytes = 0;
  isBacklogged = false;
  readonly #deps: SpaceGuardDeps;
  #free: DiskSpace | null = null;
  #low = false;
  #full = false;
  /** See `admitsUnknown`. */
  #detector: GrowthDetector | null = null;

  constructor(deps: SpaceGuardDeps) {
    this.#deps = deps;
  }

  /** Whether this node accepts no writes as a leader. */
  get low(): boolean {
    return this.#low;
  }

  /** Whether this node accepts no batches as a follower either. */
  get full(): boolean {
    return this.#full;
  }

  /** Whether the log has reported how much space there is. */
  get known(): boolean {
    return this.#free !== null;
  }

  /** The first mark, as of the last `review`. */
  get markBytes(): number {
    return this.#deps.state.pager.room.markBytes;
  }

  get freeBytes(): number {
    return this.#free?.freeBytes ?? 0;
  }

  /** Takes in news from the log. Returns what `review` does. */
  record(space: DiskSpace): boolean {
    const { options, state } = this.#deps;
    this.#free = space;
    const mark = fullMark(lowMark(space, options.minFreeBytes));
    this.#full = space.freeBytes < mark * (this.#full ? HYSTERESIS : 1);
    state.pager.room.freeBytes = space.freeBytes / this.sharers;
    return this.review();
  }

  /**
   * Looks at what has been changed since the last news: a deletion of 30 bytes makes a page of 4 KiB unsaved. Returns whether
   * the other nodes should be told now, because this node stops accepting writes or accepts them again.
   */
  review(): boolean {
    if (this.#free === null) return false;
    const { core, log, options, reports, state } = this.#deps;
    const { logger, minFreeBytes } = options;
    const { room } = state.pager;
    const { freeBytes, totalBytes } = this.#free;
    const sharers = 1 + reports.countOnOwnVolume(core.config.members);
    if (sharers !== this.sharers) room.freeBytes = freeBytes / sharers;
    this.sharers = sharers;
    let mark = Math.floor(lowMark(this.#free, minFreeBytes) / sharers);
    this.spareBytes = freeBytes / sharers;
    if (state.savesByReference) {
      const { liveBytes, maxFileBytes } = state.pager.files!;
      const { latest } = log.snapshots;
      room.tableBytes = latest?.pages === undefined ? 0 : SNAPSHOT_GROWTH * latest.sizeBytes;
      mark = Math.floor(Math.max(mark, SLACK_SHARE * liveBytes, SLACK_FILES * maxFileBytes));
      this.spareBytes = room.spareBytes;
    }
    // A snapshot that is not by reference writes all data again.
    const snapshotBytes = state.savesByReference ? 0 : state.pager.slabBytes;
    const afterSnapshotBytes = this.spareBytes - snapshotBytes;
    // A small state can grow into page files with any write, and its first snapshot by reference must then fit. Half of
    // the mark covers that snapshot on all but very small disks.
    if (state.maySaveByReference) this.spareBytes -= Math.max(0, snapshotBytes - mark / 2);
    room.markBytes = mark;
    const headroomBytes = Math.min(
      CACHE_HEADROOM_MARKS * mark,
      (CACHE_HEADROOM_SHARE * totalBytes) / sharers,
    );
    this.cacheRoomBytes = afterSnapshotBytes - mark - headroomBytes;
    this.refusesCaches = this.cacheRoomBytes < (this.refusesCaches ? headroomBytes / 16 : 0);
    const low = this.spareBytes < mark * (this.#low ? HYSTERESIS : 1);
    // Cleaning begins before the mark, so that garbage alone refuses no write.
    room.level = this.#full ? 'full' : this.spareBytes < AMPLE * mark ? 'low' : 'ample';
    if (low === this.#low) return false;
    this.#low = low;
    if (low)
      logger.error(
        { freeBytes, mark },
        'the disk is nearly full: this node transfers leadership if another node can take over',
      );
    else logger.info({ freeBytes }, 'there is enough space on the disk again');
    return true;
  }

  /** Why a leader accepts no writes now; null if it accepts them. */
  get refusal(): string | null {
    if (this.#low) return 'the disk of the leader is nearly full';
    if (this.#deps.state.pager.isFull) return 'the leader has no space for its page files';
    if (!this.#enoughHaveRoom()) return 'the disks of too many nodes are nearly full';
    this.#detector = null;
    return null;
  }

  /** Whether the leader, or too many other voters for a write, have no disk space for caches. */
  get lacksCacheRoom(): boolean {
    const { core, reports } = this.#deps;
    if (this.refusesCaches) return true;
    return (
      reports.someRefuseCaches &&
      !canWrite({ ...core.config, outgoing: [] }, (id) => reports.of(id)?.room.diskRefusesCaches !== true)
    );
  }

  /**
   * Whether there is still space for commands that add no data, while others are refused. The space above the second
   * mark is reserved for them. This node's second mark is also used for the other nodes, because their reports do not
   * include one.
   */
  get hasReserve(): boolean {
    if (this.#free === null) return false;
    const { core, options, reports } = this.#deps;
    const full = fullMark(lowMark(this.#free, options.minFreeBytes)) * HYSTERESIS;
    if (this.#full && this.#free.freeBytes + this.sharers * this.returningBytes < full) return false;
    return canWrite({ ...core.config, outgoing: [] }, (id) => {
      const report = reports.of(id);
      return report?.low !== true || report.freeBytes > full;
    });
  }

  /** Whether a peer has reported that it accepts no batches. */
  isFullAt(id: NodeId): boolean {
    const report = this.#deps.reports.of(id);
    return report?.low === true && report.room.diskRefusesEntries === true;
  }

  /** Whether less than half of that reserve is used, so that those commands may also add some data. */
  get hasHalfReserve(): boolean {
    if (this.#free === null) return false;
    const low = lowMark(this.#free, this.#deps.options.minFreeBytes);
    return this.#free.freeBytes + this.sharers * this.returningBytes >= (low + fullMark(low)) / 2;
  }

  /** Whether the machine tells the size of all its data, so that commands can be judged by what they do. */
  get seesGrowth(): boolean {
    const { heapBytes, machine, unpagedBytes } = this.#deps.state;
    return sizeOf(machine, 'storedBytes') !== undefined && heapBytes + unpagedBytes < Infinity;
  }

  /** While there is a `refusal`: whether to run a command of which the machine does not say whether it adds data. */
  admitsUnknown(bytes: Uint8Array, start: number, end: number): boolean {
    if (!this.seesGrowth) return false;
    const { options, state } = this.#deps;
    const nowMs = options.runtime.now();
    const measure = (): { dataBytes: number } => ({ dataBytes: sizeOf(state.machine, 'storedBytes') ?? 0 });
    this.#detector ??= new GrowthDetector({ measure, collect: measure, mayCollect: () => true }, 1, nowMs);
    this.#detector.observe(state.appliedIndex, this.hasHalfReserve, nowMs);
    return this.#detector.admits(bytes, start, end);
  }

  /** Whether a message from the leader is refused for lack of space. The leader sends it again. */
  refuses(message: Message): boolean {
    if (!this.#full && !this.isBacklogged) return false;
    return message.kind === 'append' && message.entries.some((e) => e.kind === EntryKind.batch);
  }

  /** Whether enough voters for a write have space. A node that has reported nothing counts as having space. */
  #enoughHaveRoom(): boolean {
    const { core, reports } = this.#deps;
    if (!reports.someLow) return true;
    return canWrite({ ...core.config, outgoing: [] }, (id) => reports.of(id)?.low !== true);
  }
}
