import { CordwoodError } from '../../../protocol/errors.ts';
import type { Index, SnapshotMeta } from '../../core/types.ts';
import type { LogStore } from '../../log/log-store.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import type { Runtime } from '../../util/runtime.ts';
import type { SpaceGuard } from '../guards/space-guard.ts';
import type { ResolvedOptions } from '../options/options.ts';
import { writeSnapshot } from './snapshot-content.ts';

interface SnapshotTakerEvents {
  /** Called when the snapshot is durable and the newest one: the log can be compacted up to it. */
  taken(meta: SnapshotMeta): void;
  failed(error: Error): void;
  /** Called when the machine wrote so many bytes at once that the node noticeably stalled. */
  stoodStill(bytes: number, forMs: number): void;
}

/** States from this size on are reported. */
const LARGE_STATE_BYTES = 10_000_000;

export interface SnapshotCounts {
  readonly taken: number;
  readonly failed: number;
  readonly running: boolean;
  /** How long the last snapshot took; 0 if there was none. */
  readonly lastDurationMs: number;
}

/** Writes snapshots of the machine, one at a time. */
export class SnapshotTaker {
  /** Index of the last snapshot taken or tried, so that a failed one is not repeated in every turn. */
  lastIndex: Index;
  /** Why the last snapshot failed; null if it succeeded, or if there was none. */
  failure: Error | null = null;
  failedInARow = 0;
  /** How long the last attempt took, and when it ended, whether or not it succeeded. */
  lastAttemptMs = 0;
  endedMs: number = -Infinity;
  readonly #state: ReplicatedState;
  readonly #log: LogStore;
  readonly #runtime: Runtime;
  readonly #events: SnapshotTakerEvents;
  #running: Promise<void> | null = null;
  #cancelled = false;
  #taken = 0;
  #failed = 0;
  #lastDurationMs = 0;
  /** A large state is reported again when it has doubled, not with each snapshot. */
  #reportFrom = LARGE_STATE_BYTES;

  constructor(
    state: ReplicatedState,
    log: LogStore,
    runtime: Runtime,
    lastIndex: Index,
    events: SnapshotTakerEvents,
  ) {
    this.#state = state;
    this.#log = log;
    this.#runtime = runtime;
    this.lastIndex = lastIndex;
    this.#events = events;
  }

  get running(): boolean {
    return this.#running !== null;
  }

  get counts(): SnapshotCounts {
    const { running } = this;
    return { taken: this.#taken, failed: this.#failed, running, lastDurationMs: this.#lastDurationMs };
  }

  /** Called when a leader's snapshot has replaced one of this node's own. */
  installed(index: Index): void {
    this.lastIndex = Math.max(this.lastIndex, index);
  }

  /** Takes a snapshot of the state as it is now. `meta.index` must be the index that is applied, and durable. */
  start(meta: SnapshotMeta): void {
    if (this.#running !== null) return;
    this.lastIndex = meta.index;
    const startedMs = this.#runtime.now();
    this.#running = this.#write(meta).then(
      () => {
        this.#running = null;
        this.#taken++;
        this.failure = null;
        this.failedInARow = 0;
        this.#lastDurationMs = this.#noteEnd(startedMs);
        if (!this.#cancelled) this.#events.taken(meta);
      },
      (error: unknown) => {
        this.#running = null;
        this.#noteEnd(startedMs);
        this.#failed++;
        this.failure = error as Error;
        this.failedInARow++;
        if (!this.#cancelled) this.#events.failed(error as Error);
      },
    );
  }

  #noteEnd(startedMs: number): number {
    this.endedMs = this.#runtime.now();
    return (this.lastAttemptMs = this.endedMs - startedMs);
  }

  /** Cancels a running snapshot and waits for its end. */
  async close(): Promise<void> {
    this.#cancelled = true;
    await this.#running;
  }

  async #write(meta: SnapshotMeta): Promise<void> {
    // Take the view before anything is awaited, because it must show exactly `meta.index`.
    const startedMs = this.#runtime.now();
    const view = this.#state.snapshot();
    const { bytesAtOnce = 0 } = view;
    if (bytesAtOnce >= this.#reportFrom) {
      this.#reportFrom = 2 * bytesAtOnce;
      this.#events.stoodStill(bytesAtOnce, this.#runtime.now() - startedMs);
    }
    const isCancelled = (): boolean => this.#cancelled;
    await writeSnapshot(this.#log.snapshots, meta, view, { runtime: this.#runtime, isCancelled });
  }
}

/** Election timeouts between two snapshots. */
const PAUSE = 5;
/** Election timeouts before the first snapshot: clients that make room may send several commands. */
const FIRST = 1;
/** The most that the pause is multiplied by while snapshots fail. */
const LONGEST = 8;
/**
 * Each snapshot is followed by a pause of this many times its duration, so that snapshots take only a small share of
 * the disk's time.
 */
const SHARE = 20;

/**
 * Takes snapshots of a node whose disk is nearly full, or was full when a snapshot failed. Clients then remove data to
 * make room, but the disk has that space back only after the next snapshot, and their few short commands would never make
 * the log long enough for one.
 */
export class LowDiskSnapshots {
  readonly #taker: SnapshotTaker;
  readonly #space: Pick<SpaceGuard, 'low'>;
  readonly #options: Pick<ResolvedOptions, 'electionTimeoutMs' | 'runtime'>;
  readonly #ask: () => void;
  #cancel: (() => void) | null = null;
  /**
   * How often this class has asked for a snapshot since the last success. Those that failed while the disk was being
   * filled say nothing about the room that clients have made since.
   */
  #asked = 0;

  /** @param ask takes a snapshot as soon as one can be taken */
  constructor(
    taker: SnapshotTaker,
    space: Pick<SpaceGuard, 'low'>,
    options: Pick<ResolvedOptions, 'electionTimeoutMs' | 'runtime'>,
    ask: () => void,
  ) {
    this.#taker = taker;
    this.#space = space;
    this.#options = options;
    this.#ask = ask;
  }

  /**
   * Called in each turn in which no snapshot is due for other reasons. `applied` is the last entry that a snapshot
   * would contain.
   */
  turn(applied: Index): void {
    if (this.#cancel !== null || !this.#isDue(applied)) return;
    const { electionTimeoutMs, runtime } = this.#options;
    const { endedMs, failedInARow, lastAttemptMs } = this.#taker;
    if (failedInARow === 0) this.#asked = 0;
    const pauseMs = PAUSE * electionTimeoutMs * Math.min(LONGEST, 2 ** this.#asked);
    const dueMs = endedMs + Math.max(pauseMs, SHARE * lastAttemptMs);
    this.#cancel = runtime.timer(Math.max(FIRST * electionTimeoutMs, dueMs - runtime.now()), () => {
      this.#cancel = null;
      if (!this.#isDue(applied)) return;
      this.#asked++;
      this.#ask();
    });
  }

  #isDue(applied: Index): boolean {
    const { failure, lastIndex } = this.#taker;
    // Without new commands, the same snapshot would find no room again.
    return this.#space.low ? applied > lastIndex : CordwoodError.is(failure) && failure.code === 'DISK_FULL';
  }

  close(): void {
    this.#cancel?.();
    // A turn that comes after `close` must not start the timer again.
    this.#cancel = () => undefined;
  }
}
