import type { PageFile, PageFiles } from './page-files.ts';
import { type Address, positionOf } from './page-record.ts';
import type { PagedPool } from './paged-pool.ts';
import { planReads, slabIn, type WantedRecord } from './read-plan.ts';
import type { Slab } from './slab-sizes.ts';

/** One fetch gets at most so many slabs, and ends with the one that reaches this size. */
const FETCH_SLABS = 256;
const FETCH_BYTES = 512 << 10;

/**
 * Base class for a reader of many slabs, which waits for the disk asynchronously so that the node does not
 * block. The reader announces slabs with `want`, yields until they are fetched, and finds them here when it
 * is `Pager.reader` again. A slab that has moved meanwhile, or does not verify, is read in the usual way, so
 * no result depends on this.
 */
export abstract class LongReader {
  /** Memory that the fetched slabs have taken so far. */
  fetchedBytes = 0;
  protected readonly files: PageFiles;
  /**
   * Each record keeps its file, because the slot in an address may be reused. `bytes` is null if the record
   * is only wanted, or its fetch has failed.
   */
  readonly #records = new Map<Address, { readonly file: PageFile; bytes: Uint8Array | null }>();
  #wanted: WantedRecord[] = [];
  #wantedBytes = 0;

  constructor(files: PageFiles) {
    this.files = files;
  }

  /** Whether reading this slab would wait for the disk, and nothing has been done about that. */
  lacks(pool: PagedPool, slab: Slab): boolean {
    if (pool.isInMemory(slab)) return false;
    const address = pool.addressOf(slab);
    const file = this.files.fileOf(address);
    return positionOf(address) < file.writtenBytes && this.#records.get(address)?.file !== file;
  }

  /** Adds a slab to the next fetch. Returns false once that fetch is full. */
  want(pool: PagedPool, slab: Slab): boolean {
    if (this.lacks(pool, slab)) {
      const [address, bytes] = [pool.addressOf(slab), pool.bytes(slab)];
      this.#records.set(address, { file: this.files.fileOf(address), bytes: null });
      this.#wanted.push({ address, bytes });
      this.#wantedBytes += bytes;
    }
    return this.#wanted.length < FETCH_SLABS && this.#wantedBytes < FETCH_BYTES;
  }

  /** Reads what is wanted; null if nothing is. Call it before the state can change. */
  fetch(): Promise<void> | null {
    if (this.#wanted.length === 0) return null;
    const reads = planReads(this.files, this.#wanted, Infinity, Infinity);
    this.#wanted = [];
    this.#wantedBytes = 0;
    return this.files.device.readLater(reads).then((found) => {
      for (const [i, read] of reads.entries()) {
        this.fetchedBytes += read.length;
        for (const record of read.records)
          if (this.#records.has(record.address))
            this.#records.set(record.address, { file: read.of, bytes: slabIn(found[i]!, read, record) });
      }
    });
  }

  /** Called by the pager for each slab that is not in memory. Null lets the node wait for the disk. */
  abstract read(pool: PagedPool, slab: Slab): Uint8Array | null;

  /** Called when a cursor comes to a leaf. `wantNext` can ask for what lies ahead of it. */
  follow?(cursor: ReaderGuide): void;

  /** Returns a slab that has been fetched; null if it has not. */
  fetched(address: Address): Uint8Array | null {
    const record = this.#records.get(address);
    return record?.file === this.files.fileOf(address) ? record.bytes : null;
  }

  protected forget(address: Address): void {
    this.#records.delete(address);
  }

  protected get count(): number {
    return this.#records.size;
  }

  protected forgetAll(): void {
    this.#records.clear();
  }
}

export interface ReaderGuide {
  /** `missed` is the slab at which the reader has stopped. Reads nothing from the disk. */
  wantNext(reader: LongReader, missed: Slab): void;
}
