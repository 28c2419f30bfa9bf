import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { MAX_SLAB_BYTES, MIN_SLAB_BYTES, type Slab, SlabPool, type SlabViews } from '../slab-pool.ts';
import { copyWords } from '../short-copy.ts';

/** The memory of a store's maps, and the views that may refer to it. */
export class KeyedMemory {
  readonly views: OpenViews = new OpenViews();
  readonly pool: SlabPool = new SlabPool(this.views);
  readonly longValues: LongValues = new LongValues(this.pool);
}

/** The open views of a store, by number. */
export class OpenViews implements SlabViews {
  lastId = 0;
  /** Number of the newest open view; 0: none is open. Memory allocated after it was opened may be changed in place. */
  newest = 0;
  readonly #open: number[] = [];

  open(): number {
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

/** Each piece begins with the number of the next one. */
const LINK_BYTES = 4;

/**
 * Returns the size of the next piece of a value that has `rest` bytes left. A piece leaves at most a sixteenth of its
 * memory unused; the remainder goes into smaller pieces.
 */
function pieceBytes(rest: number): number {
  const bytes = rest + LINK_BYTES;
  if (bytes >= MAX_SLAB_BYTES) return MAX_SLAB_BYTES;
  const above = Math.max(2 ** (32 - Math.clz32(bytes - 1)), MIN_SLAB_BYTES);
  return above === MIN_SLAB_BYTES || above - bytes <= above >>> 4 ? above : above >>> 1;
}

/**
 * Values that are too long for a page, stored as chains of slabs. They never change after they are written, so views
 * can share them.
 */
export class LongValues {
  readonly #pool: SlabPool;

  constructor(pool: SlabPool) {
    this.#pool = pool;
  }

  /** Stores a copy of `source[start, end)`, which must not be empty. Returns the first slab. */
  write(source: DataView, start: number, end: number): Slab {
    const pool = this.#pool;
    let first: Slab = 0;
    let link: DataView | null = null;
    let linkAt = 0;
    while (start < end) {
      const bytes = pieceBytes(end - start);
      const slab = pool.take(bytes);
      const view = pool.view(slab);
      const at = pool.start(slab);
      if (link === null) first = slab;
      else link.setUint32(linkAt, slab, true);
      link = view;
      linkAt = at;
      const count = Math.min(end - start, bytes - LINK_BYTES);
      copyWords(source, start, start + count, view, at + LINK_BYTES);
      start += count;
    }
    return first;
  }

  /** Yields the value of `bytes` bytes that begins with `slab`. */
  *pieces(slab: Slab, bytes: number): Generator<Uint8Array, void, undefined> {
    for (let rest = bytes; rest > 0;) {
      const piece = this.#pool.bytesOf(slab, LINK_BYTES, rest);
      rest -= piece.length;
      if (rest > 0) slab = this.#next(slab);
      yield piece;
    }
  }

  copyTo(out: ByteWriter, slab: Slab, bytes: number): void {
    out.ensure(bytes);
    for (const piece of this.pieces(slab, bytes)) out.bytes(piece);
  }

  /** Frees the memory as soon as no view refers to the value. */
  free(slab: Slab, bytes: number): void {
    for (let rest = bytes; rest > 0;) {
      rest -= this.#pool.bytes(slab) - LINK_BYTES;
      const next = rest > 0 ? this.#next(slab) : 0;
      this.#pool.lend(slab);
      slab = next;
    }
  }

  #next(slab: Slab): Slab {
    return this.#pool.view(slab).getUint32(this.#pool.start(slab), true);
  }
}
