import { type BadPage, UnreadablePage } from './bad-pages.ts';
import { LongReader } from './long-reader.ts';
import type { PagedPool } from './paged-pool.ts';
import type { Slab } from './slab-sizes.ts';
import { recogniseAcrossCopies } from '../../util/across-copies.ts';

/**
 * A slab that was fetched and then found in memory is never consumed. Above this many fetched records, all
 * are dropped.
 */
const MAX_RECORDS = 4096;
/** An empty chunk lets the reader of a view give way. */
export const PAUSE: Uint8Array = new Uint8Array(0);

/**
 * Reads a view once from start to end, as a backup does. It waits for repairs, and skips the pages that no
 * node has.
 */
export class ViewReader extends LongReader {
  /** Set while it waits for the repair of a page. Whoever drives the reader clears it after a pause. */
  obstacle: UnreadablePage | null = null;
  /** Descriptions of the skipped pages, for messages. */
  readonly lost: string[] = [];
  /** Which bad pages it passes over. Each kind includes those before it. */
  givesUp: 'lost' | 'corrupt' | 'unreadable' = 'lost';
  /** Returns the page whose outcome counts for this one. */
  current = (page: BadPage): BadPage => page;

  passesOver({ isCorrupt, missing }: BadPage): boolean {
    return (
      missing?.isLost === true || this.givesUp === 'unreadable' || (this.givesUp === 'corrupt' && isCorrupt)
    );
  }

  read(pool: PagedPool, slab: Slab): Uint8Array | null {
    const address = pool.addressOf(slab);
    const bytes = this.fetched(address);
    this.forget(address);
    if (this.count > MAX_RECORDS) this.forgetAll();
    return bytes;
  }
}
recogniseAcrossCopies(ViewReader, 'ViewReader');

/** What `scanSlab` needs of a `SlabPool`. */
export interface ScannedPool extends PagedPool {
  readonly pager: { readonly reader: LongReader | null; readonly reads: number } | null;
  bytesOf(slab: Slab, start: number, count: number, isScan: boolean): Uint8Array;
}

/**
 * Returns the slab `slabs[at]` of a view, valid until the next access to any slab; null if it is lost and the reader is a
 * `ViewReader`. It yields `PAUSE` while that fetches this slab and the next ones, or waits for a repair.
 */
export function* scanSlab(
  pool: ScannedPool,
  slabs: readonly Slab[],
  at: number,
  keyOf?: () => Uint8Array,
): Generator<Uint8Array, Uint8Array | null, undefined> {
  const slab = slabs[at]!;
  for (;;) {
    const reader = pool.pager?.reader;
    if (reader?.lacks(pool, slab) === true) {
      for (let next = at; next < slabs.length && reader.want(pool, slabs[next]!);) next++;
      yield PAUSE;
    }
    try {
      return pool.bytesOf(slab, 0, Infinity, true);
    } catch (error) {
      if (!(error instanceof UnreadablePage) || !(reader instanceof ViewReader)) throw error;
      // The error may be about another page, if a command has failed on that page and the node is about to
      // rewind.
      const page: BadPage | null = error.page.pool === pool && error.page.slab === slab ? error.page : null;
      const current = page && reader.current(page);
      if (current !== null && reader.passesOver(current)) {
        const { file, missing, position } = current;
        reader.lost.push(missing?.text ?? `Page file ${file.number} cannot be read at byte ${position}.`);
        return null;
      }
      // A machine that collects all chunks at once cannot wait.
      if (reader.obstacle !== null) throw error;
      if (page !== null) page.key ??= keyOf?.() ?? null;
      reader.obstacle = error;
      yield PAUSE;
    }
  }
}
