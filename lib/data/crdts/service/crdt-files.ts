import { ByteWriter, readU32 } from '../../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { ChunkReader, damaged } from '../../../bytes/chunk-reader.ts';
import type { Index } from '../../../core/types.ts';
import type { JournalFiles } from '../../../log/directory/journal-files.ts';
import { JOURNAL_TERM, journalSnapshotMeta } from '../../../log/journal-format.ts';
import { isNeeded, type LogStore } from '../../../log/log-store.ts';
import { CrdtData, type CrdtView, replicaId } from '../state/index.ts';
import type { CommonDeps } from '../../../node/1-sensors/common-deps.ts';
import { describeDamage } from '../../../node/7-repair/log/quarantine-guard.ts';
import { readNewest, writeSnapshot } from '../../../node/3-apply-writes/snapshots/snapshot-content.ts';
import { pause } from '../../../util/runtime.ts';
import { type Journal, readJournal } from './journal.ts';
import { RememberedKeys } from './remembered-keys.ts';

/** `| "CWMD" | format u32 | noteBytes u32 | notes … | the data … |` */
const MAGIC = 0x444d5743;
const FORMAT = 1;
const HEAD_BYTES = 12;

export interface CrdtState {
  readonly data: CrdtData;
  readonly keys: RememberedKeys;
}

/** Returns a state without data. Without a `replica`, it must make no changes of its own. */
export function emptyCrdts(
  replica: Uint8Array = replicaId(0, new Uint8Array(12)),
  hasGap = false,
): CrdtState {
  return { data: new CrdtData({ replica, hasGap }), keys: new RememberedKeys() };
}

/** Returns a view of the current CRDT data, which can keep changing. */
export function saveCrdts({ data, keys }: CrdtState): CrdtView {
  const notes = keys.encode();
  const head = new ByteWriter(HEAD_BYTES + notes.length)
    .u32(MAGIC)
    .u32(FORMAT)
    .u32(notes.length)
    .bytes(notes)
    .take();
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
 * Reads what `saveCrdts` has written.
 *
 * @throws CordwoodError `SNAPSHOT_DAMAGED`, `INCOMPATIBLE_VERSION`
 */
export async function loadCrdts({ data, keys }: CrdtState, chunks: AsyncIterable<Uint8Array>): Promise<void> {
  const reader = new ChunkReader(chunks);
  try {
    await reader.fill(HEAD_BYTES);
    const { buffer, at } = reader;
    if (readU32(buffer, at) !== MAGIC) throw damaged('it holds no CRDT data');
    const format = readU32(buffer, at + 4);
    if (format !== FORMAT)
      throw new CordwoodError(
        'INCOMPATIBLE_VERSION',
        `CRDT data has format ${format}: a later version wrote it`,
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

/**
 * Reads the CRDT data from the disk. If a part of it is damaged, the rest is kept, and other nodes send their copies
 * of the missing part.
 *
 * @throws CordwoodError `LOG_DAMAGED` if there is no other node
 */
export async function recoverCrdts(
  store: LogStore,
  state: CrdtState,
  { runtime, logger, core }: Pick<CommonDeps, 'runtime' | 'logger' | 'core'>,
  unread?: JournalFiles['unread'],
): Promise<{ readonly damage: string | null; readonly lastIndex: Index }> {
  const { damage, doubt, lastIndex, prevIndex } = store.recovery;
  if (damage !== null && core.config.members.length <= 1) {
    const text =
      'the CRDT data is damaged and no other node has a copy: run cordwood recover to salvage the readable part';
    throw new CordwoodError('LOG_DAMAGED', `${text}: ${describeDamage(damage)}`);
  }
  for (const correction of store.recovery.corrections ?? [])
    logger.error({ ...correction }, 'damage at rest: the CRDT data has been repaired');
  const loaded = await readNewest(store.snapshots, runtime, (pieces) => loadCrdts(state, pieces));
  for await (const { changes, notes } of readJournal(store, Math.max(loaded, prevIndex) + 1, lastIndex)) {
    state.data.receive(changes, 0, changes.length);
    state.keys.read(notes);
  }
  const found = damage ?? doubt;
  if (found === null) return { damage: null, lastIndex };
  const text = describeDamage(found);
  let next = lastIndex;
  if (damage !== null) {
    if (store.recovery.isUnread === true) unread?.add();
    // A snapshot of the data that could be read replaces the damaged journal.
    next = Math.max(loaded, lastIndex) + 1;
    await writeSnapshot(store.snapshots, journalSnapshotMeta(next), saveCrdts(state), { runtime });
    const hardState = { term: JOURNAL_TERM, vote: 0 };
    const resetTo = { index: next, term: JOURNAL_TERM };
    store.append({ ticket: 0, hardState, resetTo, first: 0, last: 0, records: [] });
  }
  await store.setQuarantine(null);
  // This lowers `journal-mark`. Otherwise the next start could take the shorter journal for an old copy.
  await store.checkFiles(Infinity, false);
  return { damage: text, lastIndex: next };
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
const VACUUM_PAUSE_MS = 10;

/** The CRDT data of a node, in memory and on its disk. */
export interface StoredCrdts extends CrdtState {
  readonly store: LogStore;
  readonly journal: Journal;
}

/** Keeps the journal of CRDT data short: a snapshot of the current data replaces it. */
export class JournalCompaction {
  /** Why the last snapshot could not be taken; null if it was. */
  failure: Error | null = null;
  readonly #stored: StoredCrdts;
  readonly #deps: Pick<CommonDeps, 'runtime' | 'logger'>;
  /**
   * `journal.writtenBytes` when the last snapshot began. Its initial value is minus the size of the journal
   * at startup.
   */
  #coveredBytes = 0;
  #running: Promise<void> | null = null;
  #lacksFiles = false;
  /** Whether a snapshot has been under way since the last check of the files began. */
  #isUnchecked = false;
  #isClosed = false;

  constructor(stored: StoredCrdts, deps: Pick<CommonDeps, 'runtime' | 'logger'>) {
    this.#stored = stored;
    this.#deps = deps;
    for (const size of stored.store.recovery.sizes) this.#coveredBytes -= size;
  }

  /** Called when something has reached the disk. */
  turn(): void {
    const { journal, store } = this.#stored;
    const { latest } = store.snapshots;
    if (this.#running !== null || journal.lastIndex <= (latest?.meta.index ?? 0)) return;
    const replacedBytes = SNAPSHOT_RATIO * (latest?.sizeBytes ?? 0);
    const { segments } = store.stats;
    const isLong = segments > MAX_SEGMENTS && segments * SEGMENT_BYTES >= replacedBytes;
    const pendingBytes = journal.writtenBytes - this.#coveredBytes;
    if (isLong || pendingBytes >= Math.max(MIN_JOURNAL_BYTES, replacedBytes)) void this.compact();
  }

  /**
   * Takes a snapshot now, unless one is in progress, and drops the entries that it replaces. Resolves when that has
   * ended.
   */
  compact(): Promise<void> {
    if (this.#isClosed) return Promise.resolve();
    this.#isUnchecked = true;
    this.#running ??= this.#compact().finally(() => {
      this.#running = null;
    });
    return this.#running;
  }

  /** Whether files are gone, and the last snapshot has failed to replace them. No change may be acknowledged meanwhile. */
  get isUnsaved(): boolean {
    return this.#lacksFiles && this.failure !== null;
  }

  /** Begins a snapshot if files are gone. One that fails is tried again by the next call. */
  async replaceGoneFiles(): Promise<void> {
    const { store } = this.#stored;
    this.#isUnchecked = this.#running !== null;
    const gone = (await store.checkFiles(Infinity, false)).gone.find((damage) => isNeeded(damage, store));
    if (gone !== undefined && !this.#lacksFiles)
      this.#deps.logger.error(
        { code: 'FILES_MISSING', ...gone },
        'CRDT data files are missing, and are being rewritten',
      );
    this.#lacksFiles = gone !== undefined;
    if (this.#lacksFiles) void this.compact();
  }

  /** See `NodeService.settleFiles`. */
  async settle(): Promise<boolean> {
    await this.#running;
    return this.#isUnchecked;
  }

  /** Replaces all files of the journal. */
  async vacuum(): Promise<void> {
    const { journal, store } = this.#stored;
    if (journal.lastIndex === 0) return;
    await store.vacuum(true);
    await this.#running;
    await this.compact();
    if (this.failure !== null) throw this.failure;
    while ((await store.vacuum(false)) !== null) {
      store.compact(store.snapshots.latest?.meta.index ?? 0);
      await pause(this.#deps.runtime, VACUUM_PAUSE_MS);
    }
    await store.snapshots.removeLeftovers(0);
  }

  async close(): Promise<void> {
    // Compact twice, because the running snapshot may have begun before the files disappeared.
    if (this.#lacksFiles) await this.compact().then(() => this.compact());
    this.#isClosed = true;
    await this.#running;
  }

  async #compact(): Promise<void> {
    const { journal, store } = this.#stored;
    const { logger, runtime } = this.#deps;
    // The snapshot may also contain changes that are written after this. Reading them again has no effect.
    const index = journal.lastIndex;
    this.#coveredBytes = journal.writtenBytes;
    try {
      const view = saveCrdts(this.#stored);
      // Everything that the view shows must be on the disk before the snapshot is valid.
      const writing = { runtime, isCancelled: () => this.#isClosed, after: journal.synced() };
      if (await writeSnapshot(store.snapshots, journalSnapshotMeta(index), view, writing))
        store.compact(index);
      this.failure = null;
    } catch (error) {
      if (this.#isClosed) return;
      this.failure = error as Error;
      logger.error({ err: error }, 'the CRDT journal could not be compacted');
    }
  }
}
