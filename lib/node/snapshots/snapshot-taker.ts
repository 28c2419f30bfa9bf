import type { Index, SnapshotMeta } from '../../core/types.ts';
import type { LogStore } from '../../log/log-store.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import type { Runtime } from '../../util/runtime.ts';

export interface SnapshotTakerEvents {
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

/**
 * Writes snapshots of the machine, one at a time, piece by piece between turns. The view is immutable, so the node
 * continues meanwhile.
 */
export class SnapshotTaker {
  readonly #state: ReplicatedState;
  readonly #log: LogStore;
  readonly #runtime: Runtime;
  readonly #events: SnapshotTakerEvents;
  #running: Promise<void> | null = null;
  #cancelled = false;
  /** Index of the last snapshot taken or tried, so that a failed one is not repeated in every turn. */
  #lastIndex: Index;
  #taken = 0;
  #failed = 0;
  #lastDurationMs = 0;
  #lastAttemptMs = 0;
  #endedMs = -Infinity;
  #failure: Error | null = null;
  /** A large state is reported again when it has doubled, not with each snapshot. */
  #reportFrom = LARGE_STATE_BYTES;
  #failedInARow = 0;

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
    this.#lastIndex = lastIndex;
    this.#events = events;
  }

  get running(): boolean {
    return this.#running !== null;
  }

  get counts(): SnapshotCounts {
    const { running } = this;
    return { taken: this.#taken, failed: this.#failed, running, lastDurationMs: this.#lastDurationMs };
  }

  /** Why the last snapshot failed; null if it succeeded, or if there was none. */
  get failure(): Error | null {
    return this.#failure;
  }

  /** How many snapshots have failed since the last successful one. */
  get failedInARow(): number {
    return this.#failedInARow;
  }

  /** How long the last attempt took, whether or not it succeeded. */
  get lastAttemptMs(): number {
    return this.#lastAttemptMs;
  }

  /** When the last attempt ended, on the node's clock. */
  get endedMs(): number {
    return this.#endedMs;
  }

  /** Index of the last snapshot taken or tried. */
  get lastIndex(): Index {
    return this.#lastIndex;
  }

  /** Called when a leader's snapshot has replaced one of this node's own. */
  installed(index: Index): void {
    this.#lastIndex = Math.max(this.#lastIndex, index);
  }

  /** Takes a snapshot of the state as it is now. `meta.index` must be the index that is applied, and durable. */
  start(meta: SnapshotMeta): void {
    if (this.#running !== null) return;
    this.#lastIndex = meta.index;
    const startedMs = this.#runtime.now();
    this.#running = this.#write(meta).then(
      () => {
        this.#running = null;
        this.#taken++;
        this.#failure = null;
        this.#failedInARow = 0;
        this.#lastDurationMs = this.#noteEnd(startedMs);
        if (!this.#cancelled) this.#events.taken(meta);
      },
      (error: unknown) => {
        this.#running = null;
        this.#noteEnd(startedMs);
        this.#failed++;
        this.#failure = error as Error;
        this.#failedInARow++;
        if (!this.#cancelled) this.#events.failed(error as Error);
      },
    );
  }

  #noteEnd(startedMs: number): number {
    this.#endedMs = this.#runtime.now();
    return (this.#lastAttemptMs = this.#endedMs - startedMs);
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
    try {
      const writer = await this.#log.snapshots.create(meta);
      try {
        for (const chunk of view.chunks()) {
          if (this.#cancelled) {
            await writer.abort();
            return;
          }
          await writer.write(chunk);
          await new Promise<void>((resolve) => {
            this.#runtime.defer(resolve);
          });
        }
        await writer.commit();
      } catch (error) {
        await writer.abort();
        throw error;
      }
    } finally {
      view.release();
    }
  }
}
