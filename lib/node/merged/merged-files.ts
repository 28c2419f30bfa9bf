import { ByteWriter, readU32 } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Index, SnapshotMeta } from '../../core/types.ts';
import type { LogEvents, LogStore } from '../../log/log-store.ts';
import { ChunkReader, damaged } from '../../bytes/chunk-reader.ts';
import type { MergedData } from '../../merge/index.ts';
import type { Runtime } from '../../util/runtime.ts';
import { readAll } from '../snapshots/read-all.ts';
import { nobody } from '../options/options.ts';
import { JOURNAL_TERM } from './journal.ts';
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

/** The merged data at one moment. */
export interface MergedView {
  /** Yields the content of a snapshot. */
  chunks(): Iterable<Uint8Array>;
  release(): void;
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
    release: () => {
      view.release();
    },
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

/** Reads the newest snapshot. Returns the index up to which it contains the journal. */
export async function loadNewest(
  state: MergedState,
  { snapshots }: LogStore,
  runtime: Runtime,
): Promise<Index> {
  const { latest } = snapshots;
  if (latest === null) return 0;
  const reader = await snapshots.open(latest);
  try {
    await loadMerged(state, readAll(reader, runtime));
  } finally {
    await reader.close();
  }
  return latest.meta.index;
}

async function* rest(reader: ChunkReader): AsyncGenerator<Uint8Array, void, undefined> {
  while (!(await reader.atEnd())) {
    const piece = reader.buffer.subarray(reader.at, reader.end);
    reader.at = reader.end;
    yield piece;
  }
}
