import { ByteWriter } from '../../../protocol/byte-writer.ts';
import type { ChunkReader } from '../chunk-reader.ts';
import { LongValues } from '../long-values.ts';
import { OpenViews } from '../open-views.ts';
import { readSlabTable, type SlabTable } from '../paging/slab-table.ts';
import { TreeContent } from './tree-content.ts';
import { SlabPool } from '../slab-pool.ts';
import { MAX_STAMP } from './page.ts';
import type { PageTree } from './page-tree.ts';
import { TreePacker } from './tree-packer.ts';

interface MapOfStore {
  readonly headBytes: number;
  readonly tree: PageTree;
  readonly bytes: number;
  readonly count: number;
}

/** The memory of a store's maps, and the views that may refer to it. */
export class KeyedMemory {
  readonly views: OpenViews = new OpenViews();
  readonly pool: SlabPool = new SlabPool(this.views);
  readonly longValues: LongValues = new LongValues(this.pool);
  readonly maps: MapOfStore[] = [];
  /** What the maps are called, if a program has chosen them. Otherwise their order must be the same in all releases. */
  names: readonly string[] = [];

  constructor() {
    const content = new TreeContent(this);
    this.pool.content = content;
    this.pool.survey = (wiper) => content.survey(wiper);
    this.pool.packer = new TreePacker(this);
  }

  /**
   * Yields where the slabs of the view `viewId` are: `| table | viewId u32 | links |`. The pages are stamped
   * with the numbers of earlier views, so a restored store must number its views from `viewId` on. Otherwise
   * opening a view would not make the tree copy a page before changing it.
   */
  *writePages(table: SlabTable, viewId: number): Generator<Uint8Array, void, undefined> {
    yield* table.chunks();
    const out = new ByteWriter(64).u32(Math.min(viewId, MAX_STAMP));
    this.longValues.writeLinks(out, table);
    yield out.take();
  }

  /** Reads the output of `writePages`. All trees must be empty, and stay so. */
  async readPages(reader: ChunkReader): Promise<void> {
    for (const { tree } of this.maps) tree.uproot();
    await readSlabTable(reader, this.pool);
    this.views.lastId = await reader.u32();
    await this.longValues.readLinks(reader);
    for (const { tree } of this.maps) tree.replant();
  }
}
