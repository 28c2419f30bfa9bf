import { type ByteWriter, copyOf, viewOf } from '../../../protocol/byte-writer.ts';
import { PAUSE, scanSlab } from '../paging/view-reader.ts';
import type { Slab } from '../slab-pool.ts';
import { type Branch, childrenOf, keyAt, NO_KEY, rootOf } from './branch.ts';
import { Gap } from './gaps.ts';
import { KeyedEntry } from './keyed-entry.ts';
import type { KeyedMapView } from './keyed-store.ts';
import { cellAt, countOf, PAGE_BYTES } from './page.ts';

const CHUNK_BYTES = 128 * 1024;

type Chunks = Generator<Uint8Array, void, undefined>;

/** Yields what has been written, and clears it. */
export function* flush(out: ByteWriter): Chunks {
  for (let at = 0; at < out.position; at += 2 * CHUNK_BYTES)
    yield out.buffer.subarray(at, Math.min(at + 2 * CHUNK_BYTES, out.position));
  out.clear();
}

/** Appends the entries of a map to `out`, in the format of `keyed-snapshot.ts`, and flushes it whenever there is a chunk. */
export function* writeEntries(map: KeyedMapView, out: ByteWriter): Chunks {
  const { memory, tree } = map.source;
  const { longValues, pool } = memory;
  const entry = new KeyedEntry(map.headBytes, longValues, true);
  /** A copy, because the page may be evicted between two chunks. */
  const leaf = new Uint8Array(PAGE_BYTES);
  const page = viewOf(leaf);
  let lacksKeys = false;
  let unwritten = map.count;
  let reads = pool.pager?.reads;

  const writeGap = (kind: number, key: Uint8Array, valueBytes: number): ByteWriter =>
    out
      .u32((kind << 16) | key.length)
      .u32(valueBytes)
      .bytes(key)
      .bytes(new Uint8Array(map.headBytes));

  /**
   * Whether the disk has been read since the last call. Without a `ViewReader` each read blocks the node, so
   * the stream pauses after it.
   */
  const hasWaited = (): boolean => reads !== (reads = pool.pager?.reads);

  function* writeLeaf(): Chunks {
    const count = countOf(page, 0);
    unwritten -= count;
    const values: Slab[] = [];
    for (let index = 0; index < count; index++) {
      entry.moveTo(page, cellAt(page, 0, index));
      if (entry.valueSlab >= 0) values.push(...longValues.slabsOf(entry.valueSlab, entry.valueBytes));
    }
    for (let index = 0, next = 0; index < count; index++) {
      entry.moveTo(page, cellAt(page, 0, index));
      const { keyBytes, valueBytes } = entry;
      const start = out.position;
      out.u32(keyBytes).u32(valueBytes);
      if (entry.valueSlab < 0) {
        entry.copyAll(out);
        // Flush by size and not by leaf: a snapshot records where chunks end, and the leaves of equal maps
        // end at different keys.
        if (out.position >= CHUNK_BYTES) yield* flush(out);
        continue;
      }
      entry.copyKey(out);
      entry.copyHead(out);
      const valueAt = out.position;
      let isLost = false;
      for (let rest = valueBytes; rest > 0; rest -= pool.bytes(values[next++]!)) {
        const piece = yield* scanSlab(pool, values, next, () => copyOf(keyAt(page, index)));
        if (piece === null) isLost = true;
        else out.bytes(piece, 0, Math.min(rest, piece.length));
        if (hasWaited()) yield PAUSE;
      }
      if (isLost) {
        out.position = valueAt;
        out.patchU32(start, (Gap.value << 16) | keyBytes);
        out.patchU32(start + 4, 4);
        out.u32(valueBytes);
      }
      if (out.position >= CHUNK_BYTES) yield* flush(out);
    }
  }

  function* writeBranches(branches: readonly Branch[]): Chunks {
    const slabs = branches.map(({ slab }) => slab);
    for (const [i, branch] of branches.entries()) {
      // Only empty leaves follow, and a reader expects no gap after the last entry.
      if (unwritten === 0) return;
      const bytes = yield* scanSlab(pool, slabs, i);
      if (bytes === null) {
        const before = branch.before ?? NO_KEY;
        writeGap(Gap.keys, branch.from, before.length).bytes(before);
        lacksKeys = true;
      } else if (branch.height > 0) yield* writeBranches(childrenOf(viewOf(copyOf(bytes)), branch));
      else {
        leaf.set(bytes);
        yield* writeLeaf();
      }
      if (out.position >= CHUNK_BYTES) yield* flush(out);
      if (hasWaited()) yield PAUSE;
    }
  }

  yield* writeBranches([rootOf(tree)]);
  if (lacksKeys as boolean) writeGap(Gap.end, NO_KEY, 8).u64(map.bytes);
}
