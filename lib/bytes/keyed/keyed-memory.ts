import { ByteWriter } from '../../../protocol/byte-writer.ts';
import type { ChunkReader } from '../chunk-reader.ts';
import { LongValues } from '../long-values.ts';
import { readSlabTable, type SlabTable } from '../paging/slab-table.ts';
import { SlabPool, type SlabViews } from '../slab-pool.ts';

/** The memory of a store's maps, and the views that may refer to it. */
export class KeyedMemory {
  readonly views: OpenViews = new OpenViews();
  readonly pool: SlabPool = new SlabPool(this.views);
  readonly longValues: LongValues = new LongValues(this.pool);
  readonly trees: { uproot(): void; replant(): void }[] = [];

  /**
   * Yields where the slabs of the view `viewId` are: `| table | viewId u32 | links |`. Its pages are stamped with the
   * numbers of earlier views, so later ones must continue from there, or they would not cause copies.
   */
  *writePages(table: SlabTable, viewId: number): Generator<Uint8Array, void, undefined> {
    yield* table.chunks();
    const out = new ByteWriter(64).u32(viewId);
    this.longValues.writeLinks(out, table);
    yield out.take();
  }

  /** Reads the output of `writePages`. All trees must be empty, and stay so. */
  async readPages(reader: ChunkReader): Promise<void> {
    for (const tree of this.trees) tree.uproot();
    await readSlabTable(reader, this.pool);
    this.views.lastId = await reader.u32();
    await this.longValues.readLinks(reader);
    for (const tree of this.trees) tree.replant();
  }
}

/** The open views of a store, by number. */
export class OpenViews implements SlabViews {
  lastId = 0;
  /** Number of the newest open view; 0: none is open. Memory allocated after it was opened may be changed in place. */
  newest = 0;
  /** Changes whenever pointers to pages must be looked up again: a view was opened, or pages may have been evicted. */
  epoch = 0;
  readonly #open: number[] = [];

  slabsMoved(): void {
    this.epoch = (this.epoch + 1) & 0x3fff_ffff;
  }

  open(): number {
    this.slabsMoved();
    this.newest = ++this.lastId;
    this.#open.push(this.newest);
    return this.newest;
  }

  isOpen(id: number): boolean {
    return this.#open.includes(id);
  }

  close(id: number): void {
    const at = this.#open.indexOf(id);
    if (at >= 0) this.#open.splice(at, 1);
    this.newest = this.#open.at(-1) ?? 0;
  }

  anyOpen(after: number, upTo: number): boolean {
    return this.#open.some((id) => id > after && id <= upTo);
  }
}
