import type { StoredSnapshot } from '../../../log/log-store.ts';
import { pageBytesOf } from '../../../log/pages/named-pages.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { SpaceGuard } from '../../1-sensors/disk-space/space-guard.ts';
import type { Applier } from '../apply/applier.ts';
import { ReplayTime } from './replay-time.ts';

/**
 * A snapshot writes some data again: all of it, or by reference its tables and the pages that have changed. Because it is
 * taken only when the log has grown to a multiple of that, it adds a bounded share to what is written.
 */
const SNAPSHOT_RATIO = 2;
/** However full the disk is, no snapshot is taken before the log has grown by this much. */
const MIN_LOG_BYTES = 1 << 20;
/** Replicas apply the same entries, so without a spread all of them would copy their states at the same moment. */
const SPREAD = 0.5;
/** A snapshot must save this multiple of its own CPU time, so that snapshots add at most a tenth to the cost of applying. */
export const REPLAY_PER_COST = 10;
/** The CPU time for checksums, parity, writing and verifying. */
const COST_MS_PER_BYTE = 5 / 2 ** 20;
/** A shutdown replaces a replay of this share of `snapshotReplayMs`. A shorter one is cheaper than a snapshot thread. */
const SHUTDOWN_SHARE = 1 / 2;
/** A short replay takes a new process this many times as long, because V8 has not compiled the code yet. */
const COLD_FACTOR = 5;
/** For less log than this, the time measured for built-in commands is mostly that of V8's compiler. */
const MEASURABLE_LOG_BYTES = 256 << 10;
/**
 * If the data exceeds the cache, replay waits for the disk, and changed pages have to be written anyway. A snapshot is then
 * due regardless of its cost: after this many reads, or one for each KiB of its tables, or this much time.
 */
const REPLAY_READS = 30_000;
const TABLE_BYTES_PER_READ = 1024;
const REPLAY_MS = 2_500;
/** Page files that only the last snapshot needs are worth a new one from these shares of `snapshotLogBytes` and the data. */
const FREED_LOG_SHARE = 1 / 8;
const FREED_DATA_SHARE = 1 / 4;
/** A snapshot that is not urgent pauses after each step while it has saved more than this for each byte of new log. */
const SAVED_PER_LOG_BYTE = 1.5;
const PAUSE_MS = 15;
/** Pacing ends once no entry has arrived for this long. */
const QUIET_MS = 100;
/** The rules are evaluated after this much log or applying, and after every entry if data is paged or files could be freed. */
const LOOK_BYTES = 64 << 10;
const LOOK_MS = 10;

export interface ScheduleDeps extends Pick<CommonDeps, 'log' | 'state' | 'options'> {
  readonly applier: Pick<Applier, 'applied' | 'appliedBytes' | 'busyMs' | 'reads' | 'resetAtBytes'>;
  readonly space: Pick<SpaceGuard, 'known' | 'freeBytes'>;
}

/** Decides when a snapshot is worth its cost. */
export class SnapshotSchedule {
  readonly #deps: ScheduleDeps;
  /** The applier's totals, and the size of the data, when the last snapshot was begun. */
  #last = { appliedBytes: 0, busyMs: 0, replayMs: 0, reads: 0, slabBytes: 0, wasByReference: false };
  readonly #replayTime: ReplayTime;
  /**
   * How long the machine took to produce the last snapshot, apart from saving pages. It may be an outlier, but that only
   * postpones one snapshot, whereas too low an estimate blocks the node again at once.
   */
  encodingMs = 0;
  /** The longest time for which the last snapshot has blocked the event loop, even if it then failed. */
  pauseMs = 0;
  /** By how much the data had grown then, and how much that snapshot had to save besides. */
  #grownBytes = 0;
  #rewrittenBytes = 0;
  /** The applier's totals at the last snapshot that was completed. */
  #writtenAtBytes = 0;
  #writtenAtMs = 0;
  #spread: number;
  #lookAtBytes = 0;
  #lookAtMs = 0;
  /** What `freedBytes` has found, and for which snapshot and retained files. */
  #freed: { latest: StoredSnapshot | null; retainedBytes: number; bytes: number } | null = null;

  constructor(deps: ScheduleDeps) {
    this.#deps = deps;
    this.#replayTime = new ReplayTime(deps.applier, deps.options.runtime);
    this.#spread = this.#drawSpread();
    this.#last.slabBytes = deps.state.pager.slabBytes;
  }

  /** How far the log may grow: into half of the free space. The other half is for the snapshot that makes it shorter. */
  get roomForLog(): number {
    const { freeBytes, known } = this.#deps.space;
    return known ? Math.max(MIN_LOG_BYTES, freeBytes / 2) : Infinity;
  }

  /** Whether the log has grown enough since the last snapshot was begun. */
  get isGrown(): boolean {
    const { applier, options, log } = this.#deps;
    const againBytes = (log.snapshots.latest?.sizeBytes ?? 0) + this.#rewrittenBytes;
    const due = Math.min(Math.max(options.snapshotLogBytes, SNAPSHOT_RATIO * againBytes), this.roomForLog);
    return applier.appliedBytes - this.#last.appliedBytes >= due * this.#factor;
  }

  /** Whether replaying the log would take longer than `snapshotReplayMs`, and much longer than a snapshot. */
  get isReplayLong(): boolean {
    const { log, options, state } = this.#deps;
    // The first snapshot by reference starts two threads and runs uncompiled code, on all nodes at once. It delays
    // commits least while there is little data, and later snapshots reuse its pages.
    const isFirstByReference =
      state.savesByReference && !this.#last.wasByReference && log.snapshots.latest?.pages === undefined;
    const worthMs = REPLAY_PER_COST * (isFirstByReference ? this.pauseMs : this.#costMs);
    return this.replayMs >= Math.max(options.snapshotReplayMs, worthMs) * this.#factor;
  }

  /** Whether a snapshot at shutdown would save the next start more time than it takes. */
  get shortensRestart(): boolean {
    const { applier, options, state } = this.#deps;
    const isMeasurable = state.effects !== null || applier.appliedBytes >= MEASURABLE_LOG_BYTES;
    // This uses the total of the process: after a restart, even a short replay has to compile the same code again.
    const hasWorked =
      this.#replayTime.totalMs >= (isMeasurable ? SHUTDOWN_SHARE : 1) * options.snapshotReplayMs;
    return hasWorked && COLD_FACTOR * (applier.busyMs - this.#writtenAtMs) > this.#costMs;
  }

  /** Whether a start would take long because the data exceeds the cache, although the log may be short. */
  get isStartSlow(): boolean {
    const { applier, log, state } = this.#deps;
    if (!state.pager.isBeyondCache || !state.savesByReference) return false;
    const { latest } = log.snapshots;
    const last = this.#last;
    // As after a restore or an upgrade, the start would read all data and write it to page files.
    if (latest !== null && latest.pages === undefined && !last.wasByReference) return true;
    const dueReads = Math.max(REPLAY_READS, (latest?.sizeBytes ?? 0) / TABLE_BYTES_PER_READ);
    const share = Math.max(
      (applier.reads - last.reads) / dueReads,
      (applier.busyMs - last.busyMs) / REPLAY_MS,
    );
    // Pages have to be written anyway, but a slow part of the machine does its work again each time.
    return share >= this.#factor && applier.busyMs - last.busyMs >= REPLAY_PER_COST * this.pauseMs;
  }

  /** Size of the page files that the next snapshot would free. */
  get freedBytes(): number {
    const { latest } = this.#deps.log.snapshots;
    if (latest?.pages === undefined) return 0;
    const { pager } = this.#deps.state;
    const { retainedBytes } = pager;
    if (this.#freed?.latest !== latest || this.#freed.retainedBytes !== retainedBytes)
      this.#freed = { latest, retainedBytes, bytes: pager.unusedBytesOf(latest.pages) };
    return this.#freed.bytes;
  }

  /**
   * Whether the next snapshot would free much more than it writes. The log's size does not show this:
   * removals add little to it, and the cleaner nothing.
   */
  get freesMuch(): boolean {
    if (this.freedBytes === 0) return false;
    const { log, options, state } = this.#deps;
    const { slabBytes, unsavedBytes } = state.pager;
    const muchBytes = Math.max(FREED_LOG_SHARE * options.snapshotLogBytes, FREED_DATA_SHARE * slabBytes);
    const costBytes = SNAPSHOT_RATIO * (unsavedBytes + log.snapshots.latest!.sizeBytes);
    if (this.freedBytes < Math.min(muchBytes + costBytes, this.roomForLog)) return false;
    // The files of a leader's snapshot look unused until it has been installed.
    const before = this.freedBytes;
    this.#freed = null;
    return this.freedBytes >= before;
  }

  /** About how much log the next snapshot would cover. */
  get logBytes(): number {
    const { applier, log } = this.#deps;
    const isAhead = applier.applied > (log.snapshots.latest?.meta.index ?? 0);
    return isAhead ? applier.appliedBytes - Math.max(this.#writtenAtBytes, applier.resetAtBytes) : 0;
  }

  /** The spare space that the state would have if it went back to the last snapshot; 0 if there is none. */
  get rewoundBytes(): number {
    const { latest } = this.#deps.log.snapshots;
    if (latest === null) return 0;
    const { files, room } = this.#deps.state.pager;
    const dataBytes = latest.pages === undefined ? latest.sizeBytes : pageBytesOf(latest);
    return room.freeBytes + files!.bytes - dataBytes - room.tableBytes;
  }

  /** Whether a snapshot would leave the cleaner no room for a file, and less than the last one has. No rewind could undo that. */
  get isWasteful(): boolean {
    const { log, state } = this.#deps;
    const { room } = state.pager;
    if (room.level === 'ample' || log.snapshots.latest?.pages === undefined) return false;
    const afterBytes = room.spareBytes + this.freedBytes + this.logBytes;
    return afterBytes < room.cleaningBytes && afterBytes < this.rewoundBytes;
  }

  /** Returns whether enough has happened to evaluate the rules again. */
  hasChanged(): boolean {
    const { applier, options, state } = this.#deps;
    const { appliedBytes, busyMs } = applier;
    const hasApplied =
      appliedBytes >= this.#lookAtBytes || (busyMs >= this.#lookAtMs && options.snapshotReplayMs < Infinity);
    if (!hasApplied && state.pager.retainedBytes === 0 && !state.pager.isBeyondCache) return false;
    this.#lookAtMs = busyMs + LOOK_MS;
    this.#lookAtBytes = appliedBytes + Math.min(LOOK_BYTES, options.snapshotLogBytes / 1024);
    return true;
  }

  /** Called when a snapshot is begun. If it fails, it must not be repeated in every turn. */
  begun(): void {
    const { applier, state } = this.#deps;
    const { appliedBytes, busyMs, reads } = applier;
    const { slabBytes } = state.pager;
    this.#grownBytes = Math.max(0, slabBytes - this.#last.slabBytes);
    const replayMs = this.#replayTime.totalMs;
    this.#last = { appliedBytes, busyMs, replayMs, reads, slabBytes, wasByReference: state.savesByReference };
    this.#spread = this.#drawSpread();
  }

  /**
   * Returns a function that spreads the snapshot by reference that begins now: at full speed, it would take a core and
   * the disk from commits for as long as it lasts. It keeps up with the log, and ends early once clients have stopped.
   */
  pace(): (savedBytes: number) => number {
    const { applier, options } = this.#deps;
    const beganAtBytes = applier.appliedBytes;
    let last = { savedBytes: 0, appliedBytes: beganAtBytes, busyMs: options.runtime.now() };
    return (savedBytes) => {
      if (savedBytes === last.savedBytes) return 0;
      const { appliedBytes } = applier;
      const nowMs = options.runtime.now();
      last = { savedBytes, appliedBytes, busyMs: appliedBytes > last.appliedBytes ? nowMs : last.busyMs };
      const isAhead = savedBytes > SAVED_PER_LOG_BYTE * (appliedBytes - beganAtBytes);
      return isAhead && nowMs - last.busyMs < QUIET_MS ? PAUSE_MS : 0;
    };
  }

  /** Called when a snapshot is complete, with the size of the slabs that it wrote to page files, and the machine's time. */
  written(savedBytes: number, encodingMs: number = 0): void {
    // Saving pages is charged by the byte, because the next snapshot may have far fewer to save.
    this.encodingMs = Math.max(0, encodingMs - COST_MS_PER_BYTE * savedBytes);
    this.#writtenAtMs = this.#last.busyMs;
    this.#writtenAtBytes = this.#last.appliedBytes;
    this.#rewrittenBytes = Math.max(0, savedBytes - this.#grownBytes);
  }

  /** How long a replay of the entries after the last snapshot would take. */
  get replayMs(): number {
    return this.#replayTime.totalMs - this.#last.replayMs;
  }

  /** The estimated CPU time of the next snapshot. */
  get #costMs(): number {
    const { log, state } = this.#deps;
    const lastBytes = log.snapshots.latest?.sizeBytes ?? 0;
    const { slabBytes, unsavedBytes } = state.pager;
    const bytes = state.savesByReference ? unsavedBytes + lastBytes : Math.max(slabBytes, lastBytes);
    return Math.max(this.encodingMs, this.pauseMs) + COST_MS_PER_BYTE * bytes;
  }

  /**
   * The factor that spreads snapshots in time. It is fixed for snapshots by reference: they are taken in
   * rounds, where the lowest random value of all nodes would always win.
   */
  get #factor(): number {
    return this.#deps.state.savesByReference ? 1 + SPREAD / 2 : this.#spread;
  }

  #drawSpread(): number {
    return 1 + (SPREAD * this.#deps.options.runtime.random()) / 2 ** 32;
  }
}
