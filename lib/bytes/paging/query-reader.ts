import { LongReader, type ReaderGuide } from './long-reader.ts';
import type { PagedPool } from './paged-pool.ts';
import type { Slab } from './slab-sizes.ts';

/**
 * Before its first interruption, a query may block on the disk for `PATIENCE_MS`, and in any case for these
 * numbers of reads. A lookup needs a few reads, whereas a scan is recognised early.
 */
const PATIENCE_MS = 2;
const LOOKUP_READS = 6;
const SCAN_READS = 2;
/** The most reads before the first interruption, for disks whose reads take no measurable time. */
const MAX_READS = 256;

/** Thrown through a query, whose answer is then discarded. */
class Interruption extends Error {
  override readonly message = 'the query is run again when its pages have been read';
}

/** Interrupts a query that keeps the node waiting for the disk. It is run again, from its start, when it has more at hand. */
export class QueryReader extends LongReader {
  isInterrupted = false;
  /** After an interruption other than the first: resolves when the query can get further. */
  fetching: Promise<void> | null = null;
  /** `first`: the query has not been interrupted so far. `last`: it is not interrupted again. */
  run: 'first' | 'again' | 'last' = 'first';
  #hasMissed = false;
  #guide: ReaderGuide | null = null;
  #before = { reads: 0, waitedMs: 0 };

  /** Call this before each query. */
  begin(): void {
    this.#hasMissed = this.isInterrupted = false;
    this.#guide = null;
  }

  override follow(cursor: ReaderGuide): void {
    this.#guide = cursor;
  }

  read(pool: PagedPool, slab: Slab): Uint8Array | null {
    if (!this.lacks(pool, slab) || this.run === 'last') return this.fetched(pool.addressOf(slab));
    if (!this.isInterrupted) {
      if (this.run === 'first' && this.#isPatient) return null;
      this.isInterrupted = true;
      if (this.run === 'first') throw new Interruption();
      this.want(pool, slab);
      this.#guide?.wantNext(this, slab);
      // Fetch now, because the eviction after the query may remove files.
      this.fetching = this.fetch();
    }
    throw new Interruption();
  }

  get #isPatient(): boolean {
    const { device, readAhead } = this.files;
    if (!this.#hasMissed) this.#before = { reads: readAhead.reads, waitedMs: device.waitedMs };
    this.#hasMissed = true;
    const reads = readAhead.reads - this.#before.reads;
    const isLate = device.waitedMs - this.#before.waitedMs >= PATIENCE_MS;
    return reads < (!isLate ? MAX_READS : this.#guide === null ? LOOKUP_READS : SCAN_READS);
  }
}
