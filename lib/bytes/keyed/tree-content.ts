import { type ByteWriter, copyOf, viewOf } from '../../../protocol/byte-writer.ts';
import type { ContentRange } from '../../../protocol/peer/peer-repair.ts';
import { KeyedEntry } from './keyed-entry.ts';
import { type Branch, childrenOf, copyOfPage, keyAt, type Root, rootOf } from './branch.ts';
import { cellAt, childAt, countOf, search, wipePage } from './page.ts';
import { baseOf, childIndex } from './page-tree.ts';
import type { LongValues } from '../long-values.ts';
import { type BadPage, UnreadablePage } from '../paging/bad-pages.ts';
import { UNUSED_NUMBER } from '../paging/slab-sizes.ts';
import { MAX_SLAB_BYTES, type Slab, type SlabPool } from '../slab-pool.ts';
import { type Copied, type Place, type PoolContent, quoted } from '../paging/pool-content.ts';
import { bytesOf } from '../short-copy.ts';
import type { SlabWiper } from '../slab-wiper.ts';
import { rebuildSubtree } from './subtree.ts';

/** A step of a search ends after so many pages, or after so many that were not in memory. */
const STEP_PAGES = 256;
const STEP_READS = 2;

/** What is needed of a `KeyedMemory`. */
export interface TreeMemory {
  readonly pool: SlabPool;
  readonly views: { open(): number; close(id: number): void };
  readonly longValues: LongValues;
  readonly maps: readonly { readonly tree: Root; readonly headBytes: number }[];
  readonly names: readonly string[];
}

/**
 * The slabs of a keyed store. A page stands for a range of keys of one map, and is copied as the entries in that range:
 * `| keyBytes u32 | valueBytes u32 | key … | head … | value … |`. Any other slab stands for bytes of one value.
 */
export class TreeContent implements PoolContent {
  readonly #memory: TreeMemory;
  #searches = 0;

  constructor(memory: TreeMemory) {
    this.#memory = memory;
  }

  get layout(): string {
    const { maps, names } = this.#memory;
    return JSON.stringify([...maps.map(({ headBytes }) => headBytes), ...names]);
  }

  get names(): readonly string[] {
    return this.#memory.names;
  }

  find({ key, slab }: BadPage): Place | null {
    for (let owner = 0; key !== null && owner < this.#memory.maps.length; owner++)
      try {
        const place = this.#pieceOf(owner, key, slab);
        if (place !== null) return place;
      } catch (error) {
        if (!(error instanceof UnreadablePage)) throw error;
      }
    return null;
  }

  *search(
    wanted: ReadonlySet<Slab>,
    found: (slab: Slab, place: Place) => void,
    sweeps: boolean,
  ): Generator<void, boolean, undefined> {
    const { maps, pool, views } = this.#memory;
    const left = new Set(wanted);
    const view = views.open();
    const roots = maps.map(({ tree }) => rootOf(tree));
    const unseen = pool.inventory();
    const number = ++this.#searches;
    const visit = (slab: Slab, placeOf: () => Place): void => {
      if (slab < unseen.length) unseen.set(slab, UNUSED_NUMBER);
      if (left.delete(slab)) found(slab, placeOf());
    };
    try {
      let isWhole = true;
      // The first pass reads only the few inner pages, which locate all leaves. The leaves are read only to
      // locate values.
      for (const lowest of [1, 0])
        for (const [owner, root] of roots.entries())
          for (const isRead of this.#walk(owner, root, lowest, visit)) {
            if (left.size === 0 && !sweeps) return true;
            isWhole &&= isRead;
            yield;
          }
      // A later search has the same slabs in its inventory, and would free them a second time.
      for (let slab = 0; isWhole && number === this.#searches && slab < unseen.length; slab++) {
        if (unseen.get(slab) !== UNUSED_NUMBER) pool.deferFree(slab);
        if (slab % (STEP_PAGES * STEP_PAGES) === 0) yield;
      }
      return isWhole;
    } finally {
      views.close(view);
      pool.freeDeferred(view);
    }
  }

  /** See `Survey`. It reads the leaves, and no long value. */
  *survey(wiper: SlabWiper): Generator<void, boolean, undefined> {
    const { maps, pool, views } = this.#memory;
    const view = views.open();
    const visit = (slab: Slab, placeOf: () => Place): void => {
      const { span } = placeOf();
      if (span === null) wiper.notePage(slab, wipePage);
      else wiper.noteValue(slab, span.bytes);
    };
    try {
      for (const [owner, root] of maps.map(({ tree }) => rootOf(tree)).entries())
        for (const isRead of this.#walk(owner, root, 0, visit)) {
          if (!isRead) return false;
          yield;
        }
      return true;
    } finally {
      views.close(view);
      pool.freeDeferred(view);
    }
  }

  holds(slab: Slab, { owner, key, span, height }: Place): boolean {
    if (span !== null) return this.#pieceOf(owner, key, slab)?.span?.offset === span.offset;
    return this.#descend(owner, key, height) === slab;
  }

  copy(range: ContentRange, out: ByteWriter, isEnough: () => boolean): Copied {
    const { longValues, maps } = this.#memory;
    const { owner, key, span } = range;
    if (owner >= maps.length) return { end: 'absent' };
    if (span === null) return this.#copyEntries(range, out, isEnough);
    const start = out.position;
    try {
      const entry = this.#entryOf(owner, key);
      const end = span.offset + span.bytes;
      if (entry === null || entry.valueSlab < 0 || entry.valueBytes < end) return { end: 'absent' };
      longValues.copyPart(out, entry.valueSlab, span.offset, end);
      return { end: 'all' };
    } catch (error) {
      if (!(error instanceof UnreadablePage)) throw error;
      out.position = start;
      return { end: 'unreadable', rest: range, page: error.page };
    }
  }

  partsOf({ owner, key }: Place): { slab: Slab; place: Place }[] {
    const { valueBytes, valueSlab } = this.#entryOf(owner, key)!;
    return this.#memory.longValues
      .slabsOf(valueSlab, valueBytes)
      .map((slab, i) => ({ slab, place: pieceAt(owner, key, valueBytes, i) }));
  }

  refill(slab: Slab, place: Place, content: Uint8Array): boolean {
    const { longValues, maps, pool } = this.#memory;
    if (place.span === null)
      return rebuildSubtree(
        { pool, longValues, headBytes: maps[place.owner]!.headBytes },
        slab,
        place,
        content,
      );
    if (content.length !== place.span.bytes) return false;
    pool.refill(slab, content);
    return true;
  }

  describe({ owner, key, before, span }: Place): string {
    const name = this.#memory.names[owner];
    const table = name === undefined ? `table ${owner}` : `the collection ${JSON.stringify(name)}`;
    if (span !== null) return `the value of ${quoted(key)} in ${table}`;
    return `the keys from ${quoted(key)} ${before === null ? 'on' : `up to ${quoted(before)}`} in ${table}`;
  }

  /**
   * Visits all slabs below `root`, and reads the pages down to the height `lowest`. Yields false for each
   * unreadable page.
   */
  *#walk(
    owner: number,
    root: Branch,
    lowest: number,
    visit: (slab: Slab, placeOf: () => Place) => void,
  ): Generator<boolean, void, undefined> {
    const { longValues, maps, pool } = this.#memory;
    const entry = new KeyedEntry(maps[owner]!.headBytes, longValues);
    let [pages, reads] = [0, 0];
    for (const open = [root]; open.length > 0;) {
      const branch = open.pop()!;
      const { slab, height, from: key, before } = branch;
      visit(slab, () => ({ owner, key, before, span: null, height }));
      if (height < lowest) continue;
      if (!pool.isInMemory(slab)) reads++;
      const page = this.#read(slab);
      if (page instanceof UnreadablePage) yield false;
      else if (height > 0) open.push(...childrenOf(page, branch).reverse());
      else
        for (let index = 0; index < countOf(page, 0); index++) {
          entry.moveTo(page, cellAt(page, 0, index));
          if (entry.valueSlab < 0) continue;
          for (const [i, piece] of longValues.slabsOf(entry.valueSlab, entry.valueBytes).entries())
            visit(piece, () => pieceAt(owner, copyOf(keyAt(page, index)), entry.valueBytes, i));
        }
      if (++pages < STEP_PAGES && reads < STEP_READS) continue;
      pages = reads = 0;
      yield true;
    }
    yield true;
  }

  /** Unlike a cursor, this reads no page outside the range: the next one may be bad, too. */
  #copyEntries(range: ContentRange, out: ByteWriter, isEnough: () => boolean): Copied {
    const { longValues, maps } = this.#memory;
    const { headBytes, tree } = maps[range.owner]!;
    const entry = new KeyedEntry(headBytes, longValues, true);
    const isBefore = (key: Uint8Array): boolean =>
      range.before === null || Buffer.compare(key, range.before) < 0;
    const restFrom = (key: Uint8Array): ContentRange =>
      Buffer.compare(key, range.key) > 0 ? { ...range, key: copyOf(key) } : range;
    const first = out.position;
    for (const open = [rootOf(tree)]; open.length > 0;) {
      const branch = open.pop()!;
      if (!isBefore(branch.from)) break;
      if (branch.before !== null && Buffer.compare(branch.before, range.key) <= 0) continue;
      const page = this.#read(branch.slab);
      if (page instanceof UnreadablePage)
        return { end: 'unreadable', rest: restFrom(branch.from), page: page.page };
      if (branch.height > 0) open.push(...childrenOf(page, branch).reverse());
      for (let index = 0; branch.height === 0 && index < countOf(page, 0); index++) {
        const key = keyAt(page, index);
        if (Buffer.compare(key, range.key) < 0 || !isBefore(key)) continue;
        const start = out.position;
        if (start > first && isEnough()) return { end: 'limit', rest: restFrom(key) };
        entry.moveTo(page, cellAt(page, 0, index));
        try {
          entry.copyAll(out.u32(key.length).u32(entry.valueBytes));
        } catch (error) {
          if (!(error instanceof UnreadablePage)) throw error;
          out.position = start;
          const head = copyOf(bytesOf(page, entry.headAt, entry.headAt + headBytes));
          const stub = { head, valueBytes: entry.valueBytes };
          return { end: 'unreadable', rest: restFrom(key), page: error.page, stub };
        }
      }
    }
    return { end: 'all' };
  }

  /** Returns a copy of a page, without loading it into the cache. */
  #read(slab: Slab): DataView | UnreadablePage {
    try {
      return copyOfPage(this.#memory.pool, slab);
    } catch (error) {
      if (error instanceof UnreadablePage) return error;
      throw error;
    }
  }

  /** Returns the page at `height` on the way to a key, which it does not read; −1 if the tree is lower. */
  #descend(owner: number, key: Uint8Array, height: number): Slab {
    const { maps, pool } = this.#memory;
    const { tree } = maps[owner]!;
    let slab = tree.height < height ? -1 : tree.root;
    for (let level = tree.height; level > height; level--) {
      const [page, base] = [pool.view(slab), baseOf(pool, slab)];
      slab = childAt(page, base, childIndex(search(page, base, viewOf(key), 0, key.length)));
    }
    return slab;
  }

  /** Uses a new `KeyedEntry`, because the map's own `entry` must not move. */
  #entryOf(owner: number, key: Uint8Array): KeyedEntry | null {
    const { longValues, maps, pool } = this.#memory;
    const leaf = this.#descend(owner, key, 0);
    const [page, base] = [pool.view(leaf), baseOf(pool, leaf)];
    const index = search(page, base, viewOf(key), 0, key.length);
    if (index < 0) return null;
    const entry = new KeyedEntry(maps[owner]!.headBytes, longValues);
    entry.moveTo(page, cellAt(page, base, index));
    return entry;
  }

  #pieceOf(owner: number, key: Uint8Array, slab: Slab): Place | null {
    const entry = this.#entryOf(owner, key);
    if (entry === null || entry.valueSlab < 0) return null;
    const piece = this.#memory.longValues.slabsOf(entry.valueSlab, entry.valueBytes).indexOf(slab);
    return piece < 0 ? null : pieceAt(owner, key, entry.valueBytes, piece);
  }
}

function pieceAt(owner: number, key: Uint8Array, valueBytes: number, piece: number): Place {
  const offset = piece * MAX_SLAB_BYTES;
  return {
    owner,
    key,
    before: null,
    span: { offset, bytes: Math.min(valueBytes - offset, MAX_SLAB_BYTES) },
    height: 0,
  };
}
