import { ByteWriter, viewOf } from '../../../protocol/byte-writer.ts';
import { type ChunkReader, damaged } from '../chunk-reader.ts';
import { flush, writeEntries } from './entry-stream.ts';
import { Gap, Gaps } from './gaps.ts';
import { type KeyedMap, MAX_KEY_BYTES } from './keyed-map.ts';
import type { KeyedMapView } from './keyed-store.ts';

/**
 * The format of a map in a snapshot. Entries are sorted by key, so that equal maps have equal bytes.
 * ```
 * | headBytes u32 | entries u64 | then for each entry
 * | keyBytes u32 | valueBytes u32 | key … | head … | value … |
 * ```
 * A backup of a state with lost pages has further kinds of entries (`gaps.ts`).
 * In a snapshot by reference, a map that is not empty has flags in its first field, and no entries. The first such map of
 * a store says where the pages of all its maps are (`KeyedMemory.writePages`):
 * ```
 * | headBytes + flags u32 | entries u64 | pages, or nothing | bytes u64 | root u32 | height u32 |
 * ```
 */
const BY_REFERENCE = 0x1_0000;
const WITH_PAGES = 0x2_0000;
const MAP_HEADER_BYTES = 12;
const ENTRY_HEADER_BYTES = 8;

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
  if (map.count > 0) yield* writeEntries(map, out);
  yield* flush(out);
}

/** Reads the output of `writeMap` into an empty map, one chunk at a time. Rejects with `SNAPSHOT_DAMAGED`. */
export async function readMap(reader: ChunkReader, map: KeyedMap): Promise<void> {
  await reader.fill(MAP_HEADER_BYTES);
  const first = await reader.u32();
  if ((first & ~(BY_REFERENCE | WITH_PAGES)) !== map.headBytes)
    throw damaged("a map's entry headers have an unexpected length");
  const count = await reader.u64();
  if (first & WITH_PAGES) await map.memory.readPages(reader);
  if (first & BY_REFERENCE) {
    map.bytes = await reader.u64();
    const [root, height] = [await reader.u32(), await reader.u32()];
    map.tree.uproot();
    map.tree.replant(root, height);
    map.count = count;
  }
  const gaps = new Gaps(map, count);
  while (map.count < count || gaps.isOpen) {
    const missing = readEntries(reader, map, count, gaps);
    if (missing > 0) await reader.fill(missing);
  }
}

/**
 * Reads all entries that are complete in the buffer. Returns how many bytes the next one needs, or 0 if there are no
 * more.
 */
function readEntries(reader: ChunkReader, map: KeyedMap, count: number, gaps: Gaps): number {
  const { buffer, end } = reader;
  const view = viewOf(buffer);
  while (map.count < count || gaps.isOpen) {
    const { at } = reader;
    if (at + ENTRY_HEADER_BYTES > end) return ENTRY_HEADER_BYTES;
    const keyBytes = view.getUint16(at, true);
    const gap = view.getUint16(at + 2, true);
    if (keyBytes > MAX_KEY_BYTES || gap > Gap.end) throw damaged('a key is too long');
    const head = at + ENTRY_HEADER_BYTES + keyBytes;
    const value = head + map.headBytes;
    const next = value + view.getUint32(at + 4, true);
    if (next > end) return next - at;
    reader.at = next;
    if (gap === Gap.keys || gap === Gap.end) {
      gaps.read(gap, buffer.subarray(head - keyBytes, head), buffer.subarray(value, next));
      continue;
    }
    gaps.close();
    const isNew =
      gap === Gap.value
        ? gaps.setLost(buffer.subarray(head - keyBytes, head), buffer.subarray(value, next))
        : map.set(buffer, head - keyBytes, head, buffer, value, next);
    if (!isNew) throw damaged('a key is duplicated');
    const { page, headAt } = map.entry;
    for (let i = 0; i < map.headBytes; i++) page.setUint8(headAt + i, buffer[head + i]!);
  }
  return 0;
}
