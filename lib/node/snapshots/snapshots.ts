import { CordwoodError, type ErrorCode } from '../../../protocol/errors.ts';
import type { Index, NodeId, SnapshotMeta } from '../../core/types.ts';
import type { LogDamage, LogStore } from '../../log/log-store.ts';
import { pageBytesOf } from '../../log/pages/named-pages.ts';
import { versionIn } from '../../machine/features.ts';
import { eventChannel } from '../../util/diagnostics.ts';
import { type Finding, problem, warning } from '../../util/finding.ts';
import { pause } from '../../util/runtime.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { SpaceGuard } from '../guards/space-guard.ts';
import type { Applier } from '../loop/applier.ts';
import { writeSnapshot } from './snapshot-content.ts';
import { SnapshotSchedule } from './snapshot-schedule.ts';
import type { SnapshotTransfers } from './snapshot-transfers.ts';

const takenChannel = eventChannel('cordwood:snapshot:taken');
const failedChannel = eventChannel('cordwood:snapshot:failed');

/** Election timeouts before the next attempt, after the failure of a snapshot that was to replace damaged data. */
const RENEWAL_PAUSE = 5;
/** For a member that lacks it, log of up to this share of the page files is kept: a transfer of all data would cost more. */
const KEPT_DATA_SHARE = 1 / 2;
/** Each entry in the log takes memory. */
const MAX_KEPT_ENTRIES = 1 << 20;
/** A snapshot is taken to need at least this share of the data's size, which includes allowances. */
const CERTAIN_SHARE = 0.9;
/** States from this size on are reported if the machine writes them in one piece. */
const LARGE_STATE_BYTES = 10_000_000;

/** The pauses between snapshots on a nearly full disk. */
const LowDisk = {
  /** Election timeouts before the first snapshot: clients that make room may send several commands. */
  first: 1,
  /** Election timeouts between two snapshots. While they fail, this doubles, up to `longest`. */
  pause: 5,
  longest: 40,
  /** A pause is also at least this many times as long as the last snapshot, which leaves the disk to other work. */
  share: 20,
} as const;

/** `spread`: there is no hurry. `last`: the node has been closed. */
type Manner = 'spread' | 'soon' | 'last';

export interface SnapshotCounts {
  readonly taken: number;
  readonly failed: number;
  readonly running: boolean;
  /** How long the last snapshot took; 0 if there was none. */
  readonly lastDurationMs: number;
}

export interface SnapshotsDeps extends Pick<CommonDeps, 'core' | 'log' | 'state' | 'options' | 'wake'> {
  readonly applier: Applier;
  readonly connected: ReadonlySet<NodeId>;
  readonly space: SpaceGuard;
  readonly transfers: Pick<SnapshotTransfers, 'pinned'>;
}

/** Takes the snapshots of one node, one at a time, and decides how far to compact the log. */
export class Snapshots {
  readonly #deps: SnapshotsDeps;
  readonly #counts = { taken: 0, failed: 0, lastDurationMs: 0 };
  #running: Promise<void> | null = null;
  #isAsked = false;
  #isClosed = false;
  /** The last snapshot that was begun. If it fails, it must not be repeated in every turn. */
  #lastIndex: Index = 0;
  readonly #schedule: SnapshotSchedule;
  /** Why the last snapshots have failed, and how many; null after a success. */
  #failure: { readonly error: Error; readonly inARow: number } | null = null;
  /** When the last attempt ended and how long it took, whether or not it succeeded. */
  #ended = { atMs: -Infinity, tookMs: 0 };
  /** A large state is reported again when it has doubled, not with each snapshot. */
  #reportFromBytes = LARGE_STATE_BYTES;

  /** Data on disk is damaged, or is in far too many files, and a snapshot must replace it. */
  #renewDue = false;
  #renewing = false;
  /** Last entry of that data. A snapshot that does not contain it is too old to replace the data. */
  #renewThrough: Index = 0;
  #cancelRenewal: (() => void) | null = null;
  /** The damaged data could be deleted, but a follower needs the entries after a snapshot that is being sent to it. */
  #heldBack = false;
  /** More log than usual is kept, for a member that lacks it. */
  #keepsForAbsent = false;
  /** The last entry at which a version of the machine began, as far as it has been seen here. A new cluster's is 2. */
  #versionIndex: Index = 2;

  /**
   * Attempts to make room since the last success. Snapshots that failed while the disk was being filled do not count:
   * they say nothing about the space that clients have made since.
   */
  #triesForRoom = 0;
  #cancelForRoom: (() => void) | null = null;

  constructor(deps: SnapshotsDeps) {
    this.#deps = deps;
    this.#schedule = new SnapshotSchedule(deps);
    if (isScattered(deps.log, deps.options.snapshotLogBytes)) {
      this.#renewDue = true;
      this.#renewThrough = deps.core.lastIndex;
    }
  }

  get counts(): SnapshotCounts {
    return { ...this.#counts, running: this.#running !== null };
  }

  /** The reason why the log cannot be shortened; null if it can. */
  get trouble(): Finding | null {
    if (this.#failure !== null) return failedSnapshots(this.#failure.error, this.#failure.inARow);
    return this.#running !== null && this.#schedule.isGrown
      ? warning('node', 'SNAPSHOT_SLOW', TOO_SLOW)
      : null;
  }

  /** Takes a snapshot as soon as one can be taken. */
  ask(): void {
    this.#isAsked = true;
    this.#deps.wake();
  }

  /**
   * Replaces data that was found damaged on disk. A new snapshot makes the old files unnecessary. If it needs a damaged
   * page that is not in memory, it fails, and `StateRepair` takes over.
   */
  renew(damage: LogDamage): void {
    const text = 'damage at rest: data on the disk is damaged, so a new snapshot is taken to replace it';
    this.#deps.options.logger.error({ ...damage }, text);
    this.#renewDue = true;
    this.#renewThrough = Math.max(this.#renewThrough, damage.coveredBy ?? 0);
    this.#deps.wake();
  }

  /** Called in each turn: takes a snapshot if one is due. */
  maybeTake(): void {
    const { core, applier, space, state, transfers } = this.#deps;
    if (this.#running !== null || this.#isClosed || core.installing || state.pager.failure !== null) return;
    if (this.#heldBack && transfers.pinned === Infinity) this.#compact(true);
    if (this.#keepsForAbsent && (space.low || this.#sharedIndex() >= this.#storedIndex)) this.#compact(false);
    const index = applier.applied;
    // Entries that are applied but not durable here must not come back as a snapshot that is ahead of the log. The term
    // in which they were known to be committed must be durable, too: without it, the node would follow an older leader
    // whose entries differ there.
    if (index > core.durableIndex || !core.hardStateDurable) return;
    if (state.versionIndex > this.#versionIndex) {
      // Drop the entries of the version before. A node that joins later would run them with code that has forgotten it.
      this.#versionIndex = state.versionIndex;
      this.#renewDue = true;
    }
    if (this.#renewDue && index > 0 && index >= this.#renewThrough) {
      this.#renewDue = false;
      this.#renewing = true;
      this.#begin();
    } else if (this.#isAsked && (index > this.#storedIndex || this.#freesPages(index))) {
      this.#isAsked = false;
      this.#begin();
    } else if (space.low || this.#failure !== null || this.#schedule.hasChanged()) this.#takeIfWorthIt(index);
  }

  #takeIfWorthIt(index: Index): void {
    if (this.#isNew(index) && this.#schedule.isStartSlow) this.#begin();
    else if (this.#isNew(index) && this.#schedule.isGrown) this.#begin('spread');
    else if (this.#failure === null && this.#freesPages(index) && this.#schedule.freesMuch) this.#begin();
    else if (this.#cancelForRoom === null && this.#mayMakeRoom(index)) this.#makeRoomLater(index);
  }

  /** Cancels a running snapshot and waits for its end. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelRenewal?.();
    this.#cancelForRoom?.();
    await this.#running;
  }

  /**
   * Takes a snapshot after `close`, so that the next start has nothing to replay: if a user's code has run since the last
   * one, because that start may have other code, and if the snapshot is by reference, because that is quicker.
   */
  async takeLast(): Promise<void> {
    const { applier, core, log, options, state } = this.#deps;
    const { appliedIndex: index, effects, features, machine } = state;
    if ((state.savesByReference ? index : (effects?.changedIndex ?? 0)) <= this.#storedIndex) return;
    if (core.installing || index !== applier.applied) return;
    // The way back to the version in force must stay open.
    if (machine.versions?.some((own) => !own.savesEarlier && versionIn(features, own.prefix) < own.version))
      return;
    const { electionTimeoutMs, runtime } = options;
    const untilMs = runtime.now() + electionTimeoutMs;
    // See `maybeTake` for why the log must have the entries first.
    log.poll();
    while (index > core.durableIndex || !core.hardStateDurable) {
      if (runtime.now() > untilMs) return;
      await pause(runtime, 1);
      log.poll();
    }
    const meta = core.snapshotMetaAt(index);
    try {
      await this.#write(meta, runtime.now(), 'last');
      this.#compact(this.#renewDue || this.#renewing);
    } catch (error) {
      options.logger.warn(
        { err: error },
        'no snapshot could be taken at the stop, so the next start replays the log',
      );
    }
  }

  get #storedIndex(): Index {
    return this.#deps.log.snapshots.latest?.meta.index ?? 0;
  }

  /** Whether no snapshot with the entry at `index` is stored or has been tried. */
  #isNew(index: Index): boolean {
    return index > this.#lastIndex && index > this.#storedIndex;
  }

  /**
   * Whether a snapshot at `index` may free disk space. Clients remove data to make room, but the disk has that space back
   * only after the next snapshot, and their few short commands would never make the log long enough for one.
   */
  #mayMakeRoom(index: Index): boolean {
    // Without new commands, the same snapshot would find no space again.
    if (this.#deps.space.low) return this.#isNew(index) || this.#freesPages(index);
    return this.#failure !== null && codeOf(this.#failure.error) === 'DISK_FULL';
  }

  /** Whether a snapshot at `index` would replace the newest one, and free page files. It may be of the same entry. */
  #freesPages(index: Index): boolean {
    return index >= this.#storedIndex && this.#schedule.freedBytes > 0;
  }

  #makeRoomLater(index: Index): void {
    const { electionTimeoutMs, runtime } = this.#deps.options;
    if (this.#failure === null) this.#triesForRoom = 0;
    const pauseMs = Math.min(LowDisk.pause * 2 ** this.#triesForRoom, LowDisk.longest) * electionTimeoutMs;
    const dueMs = this.#ended.atMs + Math.max(pauseMs, LowDisk.share * this.#ended.tookMs);
    const delayMs = Math.max(LowDisk.first * electionTimeoutMs, dueMs - runtime.now());
    this.#cancelForRoom = runtime.timer(delayMs, () => {
      this.#cancelForRoom = null;
      if (!this.#mayMakeRoom(index)) return;
      this.#triesForRoom++;
      this.ask();
    });
  }

  #begin(manner: Manner = 'soon'): void {
    const { core, applier, options } = this.#deps;
    const index = applier.applied;
    const meta = core.snapshotMetaAt(index);
    this.#lastIndex = index;
    this.#schedule.begun();
    const startedMs = options.runtime.now();
    const end = (report: () => void): void => {
      const atMs = options.runtime.now();
      this.#running = null;
      this.#ended = { atMs, tookMs: atMs - startedMs };
      if (!this.#isClosed) report();
    };
    this.#running = this.#write(meta, startedMs, manner).then(
      () => end(() => this.#onWritten(meta)),
      (error: unknown) => end(() => this.#failed(error as Error)),
    );
  }

  async #write(meta: SnapshotMeta, startedMs: number, manner: Manner): Promise<void> {
    const { log, space, state } = this.#deps;
    const { logger, runtime } = this.#deps.options;
    this.#checkRoom();
    // Take the view before anything is awaited, because it must show exactly `meta.index`.
    const checkpoint = state.savesByReference
      ? state.pager.checkpoint((file, from) => log.snapshots.syncPages(file, from))
      : undefined;
    const view = checkpoint === undefined ? state.snapshot() : state.snapshotByReference(checkpoint);
    const { bytesAtOnce: bytes = 0 } = view;
    if (bytes >= this.#reportFromBytes) {
      this.#reportFromBytes = 2 * bytes;
      const forMs = Math.round(runtime.now() - startedMs);
      logger.warn({ machine: state.machine.name, bytes, forMs }, TOO_LARGE);
    }
    await writeSnapshot(log.snapshots, meta, view, {
      runtime,
      checkpoint,
      pauseMs:
        checkpoint !== undefined && manner === 'spread' && !space.low ? this.#schedule.pace() : undefined,
      isCancelled: () => this.#isClosed && manner !== 'last',
    });
    this.#schedule.written(checkpoint?.savedBytes ?? 0);
  }

  /**
   * Refuses a large snapshot that cannot fit. It would fill the disk for as long as it takes to fail, and meanwhile the
   * commands that make room would be refused, too.
   */
  #checkRoom(): void {
    const { space, state } = this.#deps;
    const { cacheBytes, liveBytes } = state.pager.status;
    if ((liveBytes === 0 && !state.savesByReference) || !space.known) return;
    const bytes = state.savesByReference
      ? state.pager.unsavedBytes
      : Math.min(state.machine.storedBytes ?? 0, liveBytes + cacheBytes);
    if (CERTAIN_SHARE * bytes <= space.freeBytes) return;
    const mib = (count: number): number => Math.round(count / 2 ** 20);
    throw new CordwoodError(
      'DISK_FULL',
      `it needs about ${mib(bytes)} MiB, and ${mib(space.freeBytes)} MiB are free`,
    );
  }

  #onWritten({ index, term }: SnapshotMeta): void {
    const { id, logger } = this.#deps.options;
    this.#failure = null;
    this.#counts.taken++;
    this.#counts.lastDurationMs = this.#ended.tookMs;
    logger.info({ index }, 'snapshot taken');
    if (takenChannel.hasSubscribers) takenChannel.publish({ node: id, index, term });
    this.#compact(this.#renewing);
    this.#cancelRenewal?.();
    this.#renewing = false;
  }

  /** The log keeps all entries that the snapshot would cover. The next attempt comes on request, or with the next full log. */
  #failed(error: Error): void {
    const { electionTimeoutMs, id, logger, runtime } = this.#deps.options;
    // It is not the snapshot that failed, and the state that it was of will be replaced.
    if (this.#deps.state.pager.lost !== null) return;
    this.#failure = { error, inARow: 1 + (this.#failure?.inARow ?? 0) };
    this.#counts.failed++;
    logger.error(
      { err: error },
      `snapshot failed, and the log grows until one can be taken: ${nextStep(error)}`,
    );
    if (failedChannel.hasSubscribers) failedChannel.publish({ node: id, error });
    if (!this.#renewing) return;
    // The damaged data is still needed, and its damage is not reported a second time. Without another attempt, an idle
    // node would keep running in memory but could not start again.
    this.#cancelRenewal?.();
    this.#cancelRenewal = runtime.timer(RENEWAL_PAUSE * electionTimeoutMs, () => {
      this.#renewDue = true;
      this.#deps.wake();
    });
  }

  /** Returns the last entry that all members have. Only a leader knows; to others, a member is here or lacks everything. */
  #sharedIndex(): Index {
    const { connected, core, options } = this.#deps;
    const hasUpTo = (id: NodeId): Index =>
      core.role === 'leader' ? (core.progressOf(id)?.match ?? 0) : connected.has(id) ? Infinity : 0;
    return Math.min(...core.config.members.map(({ id }) => (id === options.id ? Infinity : hasUpTo(id))));
  }

  /**
   * Drops entries that the newest snapshot covers, except for the last ones: a follower that was away for a moment
   * should get entries, not a whole snapshot. The limit in bytes keeps a dead peer from preventing compaction.
   */
  #compact(whole: boolean): void {
    const { applier, core, log, options, space, transfers } = this.#deps;
    const snapshot = log.snapshots.latest;
    if (snapshot === null) return;
    // The newest snapshot may be a leader's that arrived while this node was writing its own, and may not be installed
    // yet. The entries that it covers beyond the commit index may still have another term here, and those that are not
    // applied must still be read.
    let through: Index = Math.min(snapshot.meta.index, core.commitIndex, core.durableIndex, applier.applied);
    let kept = 0;
    const { roomForLog } = this.#schedule;
    const keepBytes = whole ? 0 : Math.min(options.snapshotLogBytes, roomForLog) / 4;
    while (through > core.prevIndex && kept < keepBytes) kept += core.sizeAt(through--);
    const usual = through;
    const mostBytes =
      whole || space.low ? 0 : Math.min(KEPT_DATA_SHARE * pageBytesOf(snapshot), roomForLog / 2);
    const lowest = Math.max(core.prevIndex, this.#sharedIndex(), through - MAX_KEPT_ENTRIES);
    while (through > lowest && kept < mostBytes) kept += core.sizeAt(through--);
    this.#keepsForAbsent = through < usual;
    // A snapshot that is being sent is useless without the entries after it.
    if (whole) this.#heldBack = transfers.pinned < through;
    through = Math.min(through, transfers.pinned);
    // The core may have been compacted to this index already, while the segment that ends there was still being
    // written.
    if (through <= core.prevIndex && !whole) return;
    core.compact(through);
    log.compact(through);
  }
}

/** A log with this many segments may be scattered, whatever its size. */
const MANY_SEGMENTS = 64;
/** The size of the first segment; later ones are larger, unless a crash ended them. */
const SMALL_SEGMENT_BYTES = 4 << 20;

/**
 * Whether the log consists of many small files, as after many crashes: each start after a crash begins a new segment.
 * Otherwise, a node that crashes every few seconds and writes little would fill its disk with them, long before its log
 * has grown enough for a snapshot.
 */
function isScattered(log: LogStore, snapshotLogBytes: number): boolean {
  const expectedBytes = Math.max(snapshotLogBytes, log.snapshots.latest?.sizeBytes ?? 0);
  return log.stats.segments > MANY_SEGMENTS + expectedBytes / SMALL_SEGMENT_BYTES;
}

/** The next step after a failed snapshot, by the code of the error. */
const NEXT_STEPS: ReadonlyMap<ErrorCode, string> = new Map<ErrorCode, string>([
  ['DISK_FULL', 'free up space on the disk of this node'],
  ['LOG_FAILED', 'look at the disk of this node, then restart it'],
  ['SNAPSHOT_DAMAGED', 'look at the disk of this node: what it reads back differs from what it wrote'],
  ['MACHINE_FAILED', 'change the state machine so that its state can be saved'],
]);

/** An error without a code comes from the state machine. */
function codeOf(failure: Error): ErrorCode {
  return CordwoodError.is(failure) ? failure.code : 'MACHINE_FAILED';
}

/** Returns what must be done so that the next snapshot can succeed. */
function nextStep(failure: Error): string {
  return NEXT_STEPS.get(codeOf(failure)) ?? 'restart this node';
}

/** Describes failed snapshots. `inARow` is how many have failed since the last successful one. */
function failedSnapshots(failure: Error, inARow: number): Finding {
  const what = inARow === 1 ? 'the last snapshot' : `the last ${inARow} snapshots`;
  const message = `${what} could not be taken: ${failure.message}. The log grows until one can: ${nextStep(failure)}`;
  // A single failure may go away by itself.
  return (inARow > 1 ? problem : warning)('node', 'SNAPSHOT_FAILED', message);
}

const TOO_SLOW =
  'the log grows faster than a snapshot is written: look at the disk of this node, and at what else uses it; or send less';
const TOO_LARGE =
  'the state is large for defineMachine: each snapshot encodes it at once, and the node does nothing else meanwhile. ' +
  'Keep less in it, or use collections (docs/embedding.md)';
