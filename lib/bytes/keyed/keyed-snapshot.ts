import { ByteWriter, viewOf } from '../../../protocol/byte-writer.ts';
import { type ChunkReader, damaged } from '../chunk-reader.ts';
import { type KeyedMap, MAX_KEY_BYTES } from './keyed-map.ts';
import type { KeyedMapView } from './keyed-store.ts';

/**
 * The format of a map in a snapshot. Entries are sorted by key, so that equal maps have equal bytes.
 * ```
 * | headBytes u32 | entries u64 | then for each entry
 * | keyBytes u32 | valueBytes u32 | key … | head … | value … |
 * ```
 * In a snapshot by reference, a map that is not empty has flags in its first field, and no entries. The first such map of
 * a store says where the pages of all its maps are (`KeyedMemory.writePages`):
 * ```
 * | headBytes + flags u32 | entries u64 | pages, or nothing | bytes u64 | root u32 | height u32 |
 * ```
 */
const BY_REFERENCE = 0x1_0000;
const WITH_PAGES = 0x2_0000;
const CHUNK_BYTES = 256 * 1024;
const MAP_HEADER_BYTES = 12;
const ENTRY_HEADER_BYTES = 8;
/** An empty chunk lets the reader give the node a turn. */
const PAUSE = new Uint8Array(0);

/** Yields a map as bytes. Each chunk is valid until the next one is requested. */
export function* writeMap(map: KeyedMapView): Generator<Uint8Array, void, undefined> {
  // The buffer begins small: a machine has dozens of maps, most of them empty, and a whole chunk for each would be slow.
  const out = new ByteWriter(256);
  if (map.reference !== null) {
    const { root, height } = map.reference.tree;
    const pages = map.reference.takePages();
    yield* flush(out.u32(map.headBytes | BY_REFERENCE | (pages === null ? 0 : WITH_PAGES)).u64(map.count));
    yield* pages ?? [];
    yield* flush(out.u64(map.bytes).u32(root).u32(height));
    return;
  }
  out.u32(map.headBytes).u64(map.count);
  const cursor = map.cursor();
  const { entry, key } = cursor;
  let { reads } = cursor;
  while (cursor.next()) {
    const { valueBytes } = entry;
    out.u32(key.position).u32(valueBytes);
    entry.copyKey(out);
    entry.copyHead(out);
    if (valueBytes < CHUNK_BYTES / 2) entry.copyValue(out);
    else {
      // A piece is copied, because its slab may be evicted while the reader waits for the disk.
      for (const piece of entry.valuePieces()) yield* flush(out.bytes(piece));
    }
    if (out.position >= CHUNK_BYTES / 2) yield* flush(out);
    // A chunk of small values takes hundreds of reads, and the node answers nothing meanwhile.
    if (cursor.reads !== reads) yield PAUSE;
    ({ reads } = cursor);
  }
  yield* flush(out);
}

function* flush(out: ByteWriter): Generator<Uint8Array, void, undefined> {
  if (out.position > 0) yield out.buffer.subarray(0, out.position);
  out.clear();
}

/** Reads the output of `writeMap` into an empty map, one chunk at a time. Rejects with `SNAPSHOT_DAMAGED`. */
export async function readMap(reader: ChunkReader, map: KeyedMap): Promise<void> {
  await reader.fill(MAP_HEADER_BYTES);
  const first = await reader.u32();
  if ((first & ~(BY_REFERENCE | WITH_PAGES)) !== map.headBytes)
    throw damaged('the heads of a map have another length');
  const count = await reader.u64();
  if (first & WITH_PAGES) await map.memory.readPages(reader);
  if (first & BY_REFERENCE) {
    map.bytes = await reader.u64();
    const [root, height] = [await reader.u32(), await reader.u32()];
    map.tree.uproot();
    map.tree.replant(root, height);
    map.count = count;
  }
  while (map.count < count) {
    const missing = readEntries(reader, map, count);
    if (missing > 0) await reader.fill(missing);
  }
}

/**
 * Reads all entries that are complete in the buffer. Returns how many bytes the next one needs, or 0 if there are no
 * more.
 */
function readEntries(reader: ChunkReader, map: KeyedMap, count: number): number {
  const { buffer, end } = reader;
  const view = viewOf(buffer);
  while (map.count < count) {
    const { at } = reader;
    if (at + ENTRY_HEADER_BYTES > end) return ENTRY_HEADER_BYTES;
    const keyBytes = view.getUint32(at, true);
    if (keyBytes > MAX_KEY_BYTES) throw damaged('a key is too long');
    const head = at + ENTRY_HEADER_BYTES + keyBytes;
    const value = head + map.headBytes;
    const next = value + view.getUint32(at + 4, true);
    if (next > end) return next - at;
    if (!map.set(buffer, head - keyBytes, head, buffer, value, next)) throw damaged('a key is there twice');
    const { page, headAt } = map.entry;
    for (let i = 0; i < map.headBytes; i++) page.setUint8(headAt + i, buffer[head + i]!);
    reader.at = next;
  }
  return 0;
}
