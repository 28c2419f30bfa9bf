import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { writeArrayHeader, writeList, writeStrBytes } from '../../bytes/msgpack-in-place.ts';
import type { KeyedEntry } from '../../bytes/keyed/keyed-entry.ts';
import type { KeyedMap } from '../../bytes/keyed/keyed-map.ts';
import { prefixRange } from '../../bytes/keyed/keyed-cursor.ts';
import { type CommandReader, limitOf } from '../../bytes/command-reader.ts';
import { ChunkReader, damaged } from '../../bytes/chunk-reader.ts';
import { readMap, writeMap } from '../../bytes/keyed/keyed-snapshot.ts';
import type { KeyedStore } from '../../bytes/keyed/keyed-store.ts';
import { FrozenMap, type KeyedReader } from '../../bytes/keyed/frozen-map.ts';
import type { PartView } from '../read-views.ts';
import type { SnapshotView } from '../state-machine.ts';
import { offerChunks } from './snapshot-chunks.ts';

/* What the parts share that keep their data in a `KeyedStore`. */

/**
 * Returns a snapshot: `header`, which begins with the number of its format as a u32, and then the first `mapCount` maps in
 * the format of `keyed-snapshot.ts`. This takes constant time: pages are shared, and copied when they change.
 */
export function snapshotOf(
  store: KeyedStore,
  header: ByteWriter,
  mapCount: number = store.maps.length,
): SnapshotView {
  const view = store.view();
  const head = header.take();
  function* chunks(): Generator<Uint8Array, void, undefined> {
    yield head;
    for (const map of view.maps.slice(0, mapCount)) yield* writeMap(map);
  }
  return {
    chunks: () => offerChunks(chunks()),
    release() {
      view.release();
    },
  };
}

/**
 * Reads such a snapshot, in a format from 1 to `newest`. `readHeader` reads the rest of the header, and returns the empty
 * maps to fill. Rejects with `SNAPSHOT_DAMAGED`, so a part must keep its old data until this has resolved.
 */
export async function readSnapshot(
  chunks: AsyncIterable<Uint8Array>,
  what: string,
  newest: number,
  readHeader: (reader: ChunkReader, format: number) => Promise<readonly KeyedMap[]> | readonly KeyedMap[],
): Promise<void> {
  const reader = new ChunkReader(chunks);
  try {
    const format = await reader.u32();
    if (format < 1 || format > newest) throw damaged(`format ${format} of the ${what} is unknown`);
    for (const map of await readHeader(reader, format)) await readMap(reader, map);
    if (!(await reader.atEnd())) throw damaged(`there are unexpected bytes after the end of the ${what}`);
  } finally {
    await reader.close();
  }
}

type Answer = (
  map: KeyedReader,
  bytes: Uint8Array,
  start: number,
  end: number,
  out: ByteWriter,
) => number | null;

/** The view of a part whose transactions read one map. */
export class KeyedPartView implements PartView {
  readonly #map: FrozenMap;
  readonly #answer: Answer;

  constructor(map: KeyedMap, answer: Answer) {
    this.#map = new FrozenMap(map);
    this.#answer = answer;
  }

  get heldBytes(): number {
    return this.#map.heldBytes;
  }

  query(bytes: Uint8Array, start: number, end: number, out: ByteWriter): number | null {
    return this.#answer(this.#map, bytes, start, end, out);
  }

  release(): void {
    this.#map.release();
  }
}

/**
 * Answers the query `[op, prefix?, after?, limit?]` that `reader` has read, for a map whose keys are names. The answer
 * has an array `[name, …]` for each. `writeFacts` writes its `facts` further elements.
 */
export function listNames(
  reader: CommandReader,
  names: KeyedMap,
  out: ByteWriter,
  facts: number,
  writeFacts: (entry: KeyedEntry) => void,
): number {
  const after = reader.slot('after');
  const cursor = names.cursor(prefixRange(reader.slot('prefix').text, after.isGiven ? after.text : null));
  const { entry, key } = cursor;
  writeList(
    out,
    limitOf(reader),
    () => cursor.next(),
    () => {
      writeArrayHeader(out, 1 + facts);
      writeStrBytes(out, key.buffer, 0, key.position);
      writeFacts(entry);
    },
  );
  return Status.ok;
}
