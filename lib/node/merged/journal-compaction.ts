import type { Index } from '../../core/types.ts';
import type { LogStore } from '../../log/log-store.ts';
import type { Runtime } from '../../util/runtime.ts';
import type { Journal } from './journal.ts';
import { type MergedState, saveMerged, snapshotMeta } from './merged-files.ts';

/** A snapshot replaces the journal when it has grown by this many bytes, or to a multiple of the last snapshot. */
const MIN_JOURNAL_BYTES: number = 2 << 20;
const SNAPSHOT_RATIO = 2;
/**
 * A snapshot also replaces a journal with more segments than this, because small records that arrive one by one take
 * far more space than their bytes. The files that become free are overwritten, which is faster than creating new ones.
 */
const MAX_SEGMENTS = 2;
const SEGMENT_BYTES: number = 4 << 20;

export interface CompactionParts {
  readonly store: LogStore;
  readonly journal: Journal;
  readonly state: MergedState;
  readonly runtime: Runtime;
  /** Called if a snapshot could not be taken. The journal grows until the next one. */
  failed(error: Error): void;
}

/** Keeps the journal of merged data short: a snapshot of the current data replaces it. */
export class JournalCompaction {
  /** Why the last snapshot could not be taken; null if it was. */
  failure: Error | null = null;
  readonly #parts: CompactionParts;
  /** Bytes that the journal had before it was opened. */
  #earlierBytes: number;
  /** `journal.writtenBytes` when the last snapshot was begun. */
  #coveredBytes = 0;
  #running: Promise<void> | null = null;
  #isClosed = false;

  constructor(parts: CompactionParts) {
    this.#parts = parts;
    this.#earlierBytes = 0;
    for (const size of parts.store.recovery.sizes) this.#earlierBytes += size;
  }

  /** Number of journal bytes that are not in any snapshot. */
  get pendingBytes(): number {
    return this.#earlierBytes + this.#parts.journal.writtenBytes - this.#coveredBytes;
  }

  /** Called when something has reached the disk. */
  turn(): void {
    const { journal, store } = this.#parts;
    const { latest } = store.snapshots;
    if (this.#running !== null || journal.lastIndex <= (latest?.meta.index ?? 0)) return;
    const replacedBytes = SNAPSHOT_RATIO * (latest?.sizeBytes ?? 0);
    const { segments } = store.stats;
    const isLong = segments > MAX_SEGMENTS && segments * SEGMENT_BYTES >= replacedBytes;
    if (isLong || this.pendingBytes >= Math.max(MIN_JOURNAL_BYTES, replacedBytes)) void this.take();
  }

  /**
   * Takes a snapshot now, unless one is in progress, and drops the entries that it replaces. Resolves when that has
   * ended.
   */
  take(): Promise<void> {
    if (this.#isClosed) return Promise.resolve();
    this.#running ??= this.#take().finally(() => {
      this.#running = null;
    });
    return this.#running;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#running;
  }

  async #take(): Promise<void> {
    const { journal, store } = this.#parts;
    // The snapshot may also contain changes that are written after this. Reading them again has no effect.
    const index = journal.lastIndex;
    this.#earlierBytes = 0;
    this.#coveredBytes = journal.writtenBytes;
    try {
      if (await this.#write(index)) store.compact(index);
      this.failure = null;
    } catch (error) {
      if (!this.#isClosed) this.#parts.failed((this.failure = error as Error));
    }
  }

  /** Returns false if the node is closing. */
  async #write(index: Index): Promise<boolean> {
    const { journal, runtime, state, store } = this.#parts;
    const view = saveMerged(state);
    // Everything that the view shows must be on the disk before the snapshot is valid.
    const synced = journal.synced();
    try {
      const writer = await store.snapshots.create(snapshotMeta(index));
      try {
        for (const chunk of view.chunks()) {
          await writer.write(chunk);
          await new Promise<void>((resolve) => {
            runtime.defer(resolve);
          });
          if (this.#isClosed) break;
        }
        if (!this.#isClosed) {
          await synced;
          await writer.commit();
          return true;
        }
      } catch (error) {
        await writer.abort();
        throw error;
      }
      await writer.abort();
      return false;
    } finally {
      view.release();
    }
  }
}
