import { ByteWriter, readU32 } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { ChunkReader, damaged } from '../../bytes/chunk-reader.ts';
import type { Index, SnapshotMeta } from '../../core/types.ts';
import type { LogEvents, LogStore } from '../../log/log-store.ts';
import type { MergedData, MergedView } from '../../merge/index.ts';
import type { Runtime } from '../../util/runtime.ts';
import { nobody } from '../options/options.ts';
import { writeSnapshot } from '../snapshots/snapshot-content.ts';
import { type Journal, JOURNAL_TERM } from './journal.ts';
import type { RememberedKeys } from './remembered-keys.ts';

/** `| "CWMD" | format u32 | noteBytes u32 | notes … | the data … |` */
const MAGIC = 0x444d5743;
const FORMAT = 1;
const HEAD_BYTES = 12;

/** The files in which a node keeps its merged data. */
export interface MergedFiles {
  exists(): boolean;
  /** Opens the journal, or creates an empty one if there is none. */
  open(events: LogEvents): Promise<LogStore>;
}

export interface MergedState {
  readonly data: MergedData;
  readonly keys: RememberedKeys;
}

/** Returns the metadata of a snapshot of merged data. It names no members. */
export function snapshotMeta(index: Index): SnapshotMeta {
  return { index, term: JOURNAL_TERM, config: nobody, configIndex: 0 };
}

/** Returns a view of the current merged data, which can keep changing. */
export function saveMerged({ data, keys }: MergedState): MergedView {
  const notes = new ByteWriter(1024);
  notes.u32(MAGIC).u32(FORMAT).u32(0);
  keys.write(notes);
  notes.patchU32(8, notes.position - HEAD_BYTES);
  const head = notes.take();
  const view = data.save();
  return {
    *chunks() {
      yield head;
      yield* view.chunks();
    },
    release: () => view.release(),
  };
}

/**
 * Reads what `saveMerged` has written.
 *
 * @throws CordwoodError `SNAPSHOT_DAMAGED`, `INCOMPATIBLE_VERSION`
 */
export async function loadMerged(
  { data, keys }: MergedState,
  chunks: AsyncIterable<Uint8Array>,
): Promise<void> {
  const reader = new ChunkReader(chunks);
  try {
    await reader.fill(HEAD_BYTES);
    const { buffer, at } = reader;
    if (readU32(buffer, at) !== MAGIC) throw damaged('it holds no merged data');
    const format = readU32(buffer, at + 4);
    if (format !== FORMAT)
      throw new CordwoodError(
        'INCOMPATIBLE_VERSION',
        `merged data has format ${format}: a later version wrote it`,
      );
    const noteBytes = readU32(buffer, at + 8);
    reader.at += HEAD_BYTES;
    await reader.fill(noteBytes);
    keys.read(reader.buffer.subarray(reader.at, reader.at + noteBytes));
    reader.at += noteBytes;
    await data.load(rest(reader));
  } finally {
    await reader.close();
  }
}

async function* rest(reader: ChunkReader): AsyncGenerator<Uint8Array, void, undefined> {
  while (!(await reader.atEnd())) {
    const piece = reader.buffer.subarray(reader.at, reader.end);
    reader.at = reader.end;
    yield piece;
  }
}

/** A snapshot replaces the journal when it has grown by this many bytes, or to a multiple of the last snapshot. */
const MIN_JOURNAL_BYTES: number = 2 << 20;
const SNAPSHOT_RATIO = 2;
/**
 * A snapshot also replaces a journal with more segments than this, because small records that arrive one by one take
 * far more space than their bytes. The files that become free are overwritten, which is faster than creating new ones.
 */
const MAX_SEGMENTS = 2;
const SEGMENT_BYTES: number = 4 << 20;

interface CompactionParts {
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
    const { journal, runtime, state, store } = this.#parts;
    // The snapshot may also contain changes that are written after this. Reading them again has no effect.
    const index = journal.lastIndex;
    this.#earlierBytes = 0;
    this.#coveredBytes = journal.writtenBytes;
    try {
      const view = saveMerged(state);
      // Everything that the view shows must be on the disk before the snapshot is valid.
      const writing = { runtime, isCancelled: () => this.#isClosed, after: journal.synced() };
      if (await writeSnapshot(store.snapshots, snapshotMeta(index), view, writing)) store.compact(index);
      this.failure = null;
    } catch (error) {
      if (!this.#isClosed) this.#parts.failed((this.failure = error as Error));
    }
  }
}
