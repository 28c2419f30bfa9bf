import { CordwoodError, type ErrorCode } from '../../../protocol/errors.ts';
import type { SnapshotChunk, SnapshotManifest } from '../../../protocol/peer/peer-transfer.ts';
import type { Index, NodeId } from '../../core/types.ts';
import type { LogDamage, LogStore } from '../../log/log-store.ts';
import { eventChannel } from '../../util/diagnostics.ts';
import { type Finding, problem, warning } from '../../util/finding.ts';
import type { SpaceGuard } from '../guards/space-guard.ts';
import { type InstallParts, installSnapshot, SnapshotReceiver } from './snapshot-receiver.ts';
import { LowDiskSnapshots, type SnapshotCounts, SnapshotTaker } from './snapshot-taker.ts';
import { SnapshotTransfers } from './snapshot-transfers.ts';

const takenChannel = eventChannel('cordwood:snapshot:taken');
const failedChannel = eventChannel('cordwood:snapshot:failed');

/**
 * A snapshot writes the whole state again. Because it is taken only when the log has grown to a multiple of the last
 * one, it adds a bounded share to what is written, however large the state is.
 */
const SNAPSHOT_RATIO = 2;
/** However full the disk is, no snapshot is taken before the log has grown by this much. */
const MIN_LOG_BYTES = 1 << 20;
/** Election timeouts before the next attempt, after the failure of a snapshot that was to replace damaged data. */
const RENEWAL_PAUSE = 5;
/** Replicas apply the same entries, so without a spread all of them would write their snapshots at the same moment. */
const SPREAD = 0.5;

export interface SnapshotsParts extends InstallParts {
  readonly space: SpaceGuard;
}

/**
 * The snapshots of one node: decides when to take one, how far to compact the log and which followers need it, and
 * installs those of leaders.
 */
export class Snapshots {
  readonly transfers: SnapshotTransfers;
  readonly #parts: SnapshotsParts;
  readonly #taker: SnapshotTaker;
  readonly #onLowDisk: LowDiskSnapshots;
  readonly #receiver: SnapshotReceiver;
  /** `applier.appliedBytes` when the last snapshot was begun. */
  #bytesAtLast = 0;
  #spread: number;
  /** Data on disk is damaged, or is in far too many files, and a snapshot must replace it. */
  #renewDue = false;
  #renewing = false;
  /** Cancels the next attempt to replace damaged data. */
  #cancelRenewal: () => void = () => undefined;
  /** Last entry of that data. A snapshot that does not contain it is too old to replace the data. */
  #renewThrough: Index = 0;
  /** The damaged data could be deleted, but a follower needs the entries after a snapshot that is being sent to it. */
  #heldBack = false;
  /** A snapshot has been requested. */
  #asked = false;

  constructor(parts: SnapshotsParts) {
    const { core, log, transport, options } = parts;
    this.#parts = parts;
    this.#spread = this.#drawSpread();
    if (isScattered(log, options.snapshotLogBytes)) {
      this.#renewDue = true;
      this.#renewThrough = core.lastIndex;
    }
    const lastIndex = log.snapshots.latest?.meta.index ?? 0;
    this.#taker = new SnapshotTaker(parts.state, log, options.runtime, lastIndex, {
      taken: (meta) => {
        options.logger.info({ index: meta.index }, 'snapshot taken');
        if (takenChannel.hasSubscribers)
          takenChannel.publish({ node: options.id, index: meta.index, term: meta.term });
        this.#compact(this.#renewing);
        if (this.#renewing) this.#cancelRenewal();
        this.#renewing = false;
      },
      failed: (error) => {
        // The log keeps all entries that the snapshot would cover. The next attempt comes with the next full log.
        const text = `snapshot failed, and the log grows until one can be taken: ${nextStep(error)}`;
        options.logger.error({ err: error }, text);
        if (failedChannel.hasSubscribers) failedChannel.publish({ node: options.id, error });
        if (this.#renewing) this.#renewLater();
      },
      stoodStill: (bytes, forMs) => {
        options.logger.warn(
          { machine: parts.state.machine.name, bytes, forMs: Math.round(forMs) },
          'the state is large for defineMachine: each snapshot encodes it at once, and the node does nothing else ' +
            'meanwhile. Keep less in it, or use collections (docs/embedding.md)',
        );
      },
    });
    this.#onLowDisk = new LowDiskSnapshots(this.#taker, parts.space, options, () => this.ask());
    this.transfers = new SnapshotTransfers(
      { log, transport, runtime: options.runtime },
      options.electionTimeoutMs,
      (peer) => {
        parts.wake();
        core.snapshotFinished(peer);
      },
    );
    this.#receiver = new SnapshotReceiver(log, transport, {
      get term() {
        return core.term;
      },
      received: (meta) => installSnapshot(meta, parts, () => this.#taker.installed(meta.index)),
    });
  }

  /** Takes a snapshot if the log has grown enough since the last one. */
  maybeTake(): void {
    const { core, applier, log } = this.#parts;
    if (this.#taker.running || core.installing) return;
    if (this.#heldBack && this.transfers.pinned === Infinity) this.#compact(true);
    const index = applier.applied;
    // Entries that are applied but not durable here must not come back as a snapshot that is ahead of the log. The term
    // in which they were known to be committed must be durable, too: without it, the node would follow an older leader
    // whose entries differ there.
    if (index > core.durableIndex || !core.hardStateDurable) return;
    if (this.#renewDue && index > 0 && index >= this.#renewThrough) {
      this.#renewDue = false;
      this.#renewing = true;
      this.#take();
      return;
    }
    // After a failure, the next attempt comes on request, or when the log has grown.
    if (this.#asked && index > (log.snapshots.latest?.meta.index ?? 0)) {
      this.#asked = false;
      this.#take();
      return;
    }
    if (index > this.#taker.lastIndex && this.#isGrown()) this.#take();
    else this.#onLowDisk.turn(index);
  }

  /** Whether the log has grown enough since the last snapshot was begun. */
  #isGrown(): boolean {
    const { applier, options, log } = this.#parts;
    const latestBytes = log.snapshots.latest?.sizeBytes ?? 0;
    const wanted = Math.max(options.snapshotLogBytes, SNAPSHOT_RATIO * latestBytes);
    const due = Math.min(wanted, this.#roomForLog());
    return applier.appliedBytes - this.#bytesAtLast >= due * this.#spread;
  }

  /**
   * Replaces data that was found damaged on disk. The state in memory is intact, so a new snapshot makes the old files
   * unnecessary.
   */
  renew(damage: LogDamage): void {
    const text = 'damage at rest: data on the disk is damaged, so a new snapshot is taken to replace it';
    this.#parts.options.logger.error({ ...damage }, text);
    this.#renewDue = true;
    this.#renewThrough = Math.max(this.#renewThrough, damage.coveredBy ?? 0);
    this.#parts.wake();
  }

  /**
   * Schedules another attempt. The damaged data is still needed, and its damage is not reported a second time. Without
   * another attempt, an idle node would keep running in memory but could not start again.
   */
  #renewLater(): void {
    const { runtime, electionTimeoutMs } = this.#parts.options;
    this.#cancelRenewal();
    this.#cancelRenewal = runtime.timer(RENEWAL_PAUSE * electionTimeoutMs, () => {
      this.#renewDue = true;
      this.#parts.wake();
    });
  }

  /** Takes a snapshot as soon as one can be taken. */
  ask(): void {
    this.#asked = true;
    this.#parts.wake();
  }

  get counts(): SnapshotCounts {
    return this.#taker.counts;
  }

  /** The reason why the log cannot be shortened; null if it can. */
  get trouble(): Finding | null {
    const { failure, failedInARow, running } = this.#taker;
    if (failure !== null) return failedSnapshots(failure, failedInARow);
    return running && this.#isGrown() ? slowSnapshot() : null;
  }

  #take(): void {
    const { core, applier } = this.#parts;
    const index = applier.applied;
    this.#bytesAtLast = applier.appliedBytes;
    this.#spread = this.#drawSpread();
    const base = core.configAt(index);
    this.#taker.start({ index, term: core.termAt(index), config: base.config, configIndex: base.index });
  }

  /** Called when the follower `peer` needs entries that are compacted away. */
  send(peer: NodeId): void {
    this.transfers.send(peer, this.#parts.core.term);
  }

  begin(from: NodeId, manifest: SnapshotManifest): void {
    const { core } = this.#parts;
    if (manifest.leaderTerm < core.term) return;
    core.snapshotTraffic(from, manifest.leaderTerm);
    this.#receiver.begin(from, manifest);
  }

  chunk(from: NodeId, chunk: SnapshotChunk, bytes: Uint8Array, start: number, end: number): void {
    const { core } = this.#parts;
    if (chunk.leaderTerm < core.term) return;
    core.snapshotTraffic(from, chunk.leaderTerm);
    this.#receiver.chunk(from, chunk, bytes, start, end);
  }

  /** Called when this node no longer leads. */
  stopSending(): void {
    this.transfers.stop();
  }

  sweep(patienceMs: number): void {
    this.transfers.sweep(patienceMs);
    const { core } = this.#parts;
    // The log of a node in quarantine may lack entries that the node knows to be committed.
    this.#receiver.sweep(core.quarantined ? 0 : core.commitIndex);
  }

  async close(): Promise<void> {
    this.stopSending();
    await this.#taker.close();
    this.#cancelRenewal();
    this.#onLowDisk.close();
    await this.#receiver.close();
  }

  /**
   * Returns how far the log may grow: into half of the free space. The other half is for the snapshot that makes it
   * shorter.
   */
  #roomForLog(): number {
    const { freeBytes, known } = this.#parts.space;
    return known ? Math.max(MIN_LOG_BYTES, freeBytes / 2) : Infinity;
  }

  #drawSpread(): number {
    return 1 + (SPREAD * this.#parts.options.runtime.random()) / 2 ** 32;
  }

  /**
   * Drops entries that the newest snapshot covers, except for the last ones: a follower that was away for a moment
   * should get entries, not a whole snapshot. The limit in bytes keeps a dead peer from preventing compaction.
   */
  #compact(whole: boolean): void {
    const { applier, core, log, options } = this.#parts;
    const snapshot = log.snapshots.latest;
    if (snapshot === null) return;
    // The newest snapshot may be a leader's that arrived while this node was writing its own, and may not be installed
    // yet. The entries that it covers beyond the commit index may still have another term here, and those that are not
    // applied must still be read.
    let through: Index = Math.min(snapshot.meta.index, core.commitIndex, core.durableIndex, applier.applied);
    let kept = 0;
    const keepBytes = whole ? 0 : Math.min(options.snapshotLogBytes, this.#roomForLog()) / 4;
    while (through > core.prevIndex && kept < keepBytes) kept += core.sizeAt(through--);
    // A snapshot that is being sent is useless without the entries after it.
    if (whole) this.#heldBack = this.transfers.pinned < through;
    through = Math.min(through, this.transfers.pinned);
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
  ['DISK_FULL', 'make room on the disk of this node'],
  ['LOG_FAILED', 'look at the disk of this node, then restart it'],
  ['SNAPSHOT_DAMAGED', 'look at the disk of this node: what it reads back differs from what it wrote'],
  ['MACHINE_FAILED', 'change the state machine so that its state can be saved'],
]);

/** Returns what must be done so that the next snapshot can succeed. */
function nextStep(failure: Error): string {
  // An error without a code comes from the state machine.
  const code = CordwoodError.is(failure) ? failure.code : 'MACHINE_FAILED';
  return NEXT_STEPS.get(code) ?? 'restart this node';
}

/** Describes failed snapshots. `inARow` is how many have failed since the last successful one. */
function failedSnapshots(failure: Error, inARow: number): Finding {
  const what = inARow === 1 ? 'the last snapshot' : `the last ${inARow} snapshots`;
  const message = `${what} could not be taken: ${failure.message}. The log grows until one can: ${nextStep(failure)}`;
  // A single failure may go away by itself.
  return (inARow > 1 ? problem : warning)('node', 'SNAPSHOT_FAILED', message);
}

/** The problem if a snapshot is due while the last one has not ended. */
const slowSnapshot = (): Finding =>
  warning(
    'node',
    'SNAPSHOT_SLOW',
    'the log grows faster than a snapshot is written: look at the disk of this node, and at what else uses it; ' +
      'or send less',
  );
