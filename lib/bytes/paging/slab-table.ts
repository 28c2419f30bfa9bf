import { ByteWriter, readU32 } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { type ChunkReader, damaged } from '../chunk-reader.ts';
import type { Checkpoint } from './checkpoint.ts';
import type { PageFile } from './page-files.ts';
import { type Address, addressOf, BANK, positionOf, recordBytes, slotOf, UNIT_BYTES } from './page-record.ts';
import type { SizeClasses } from './slab-places.ts';
import { type Slab, SLAB_BYTES, UNUSED_NUMBER } from './slab-sizes.ts';
import { PAUSE } from './view-reader.ts';

/**
 * The table of a pool in a snapshot by reference. It lists all numbers from 0 on, in runs of slabs that have one size and
 * follow each other in one file:
 * ```
 * | pool u32 | numbers u32 | run … |
 * run: | sizeClass u8 | count u8 | address of the first u32 |       sizeClass 255: these numbers are not in use
 * ```
 * The size class 254, with the count 0, is no run: it gives the upper bits of all addresses that follow. They begin as 0.
 * Addresses in the slot 0 are those of slabs that are lost (`PageFiles.void`).
 */
const RUN_BYTES = 6;
const MAX_RUN = 255;
const NEW_BANK = 0xfe;
/** A step ends after so many slabs, or after half a block has been saved. Either takes a fraction of a millisecond. */
const STEP_SLABS = 16_384;
const STEP_BLOCKS = 1 / 2;

/** What a table needs of a `SlabPool`. */
export interface TabledPool {
  readonly number: number;
  readonly pager: { readonly loading: ReadonlyMap<number, PageFile> | null } | null;
  /** Returns the address of a slab of `bytes` in a file that a snapshot may name. Writes it there if need be. */
  save(slab: Slab, bytes: number, checkpoint: Checkpoint): Address;
  /** Lets an empty pool take the place of the pool `number` of a snapshot, whose table has `count` entries. */
  beginTable(number: number, count: number): void;
  /** Continues that table with `count` numbers that are not in use. */
  addUnused(count: number): void;
  /** Continues that table with `count` slabs, whose records follow each other from `address` on. */
  addRun(sizeClass: number, count: number, address: Address): void;
}

/** The slabs of a pool that one view refers to. The view must stay open while this is read. */
export class SlabTable {
  readonly #pool: TabledPool;
  readonly #checkpoint: Checkpoint;
  readonly #sizeClasses: SizeClasses;
  #bank = 0;

  /** @internal Use `SlabPool.capture`. */
  constructor(pool: TabledPool, checkpoint: Checkpoint, sizeClasses: SizeClasses) {
    this.#pool = pool;
    this.#checkpoint = checkpoint;
    this.#sizeClasses = sizeClasses;
  }

  has(slab: Slab): boolean {
    return slab < this.#sizeClasses.length && this.#sizeClasses.get(slab) !== UNUSED_NUMBER;
  }

  /** Leaves out a slab that the snapshot does not need. */
  omit(slab: Slab): void {
    this.#sizeClasses.set(slab, UNUSED_NUMBER);
  }

  /** Yields the table, and meanwhile writes the slabs that have no copy on disk. Each chunk is valid until the next. */
  *chunks(): Generator<Uint8Array, void, undefined> {
    const out = new ByteWriter(256).u32(this.#pool.number).u32(this.#sizeClasses.length);
    let slab = 0;
    do {
      slab = this.#writeRuns(out, slab);
      yield out.buffer.subarray(0, out.position);
      yield PAUSE;
      out.clear();
    } while (slab < this.#sizeClasses.length);
  }

  /** Takes one step from `slab` on. Returns the slab with which the next one begins. */
  #writeRuns(out: ByteWriter, slab: Slab): Slab {
    const pool = this.#pool;
    const checkpoint = this.#checkpoint;
    const { files } = checkpoint;
    const sizeClasses = this.#sizeClasses;
    const end = Math.min(sizeClasses.length, slab + STEP_SLABS);
    const untilBytes = checkpoint.savedBytes + STEP_BLOCKS * files.sizes.blockBytes;
    let runClass = -1;
    let runCount = 0;
    let next = 0;
    let runFile: PageFile | null = null;
    for (; slab < end && checkpoint.savedBytes < untilBytes; slab++) {
      const sizeClass = sizeClasses.get(slab);
      const bytes = sizeClass === UNUSED_NUMBER ? 0 : SLAB_BYTES[sizeClass]!;
      const address = bytes === 0 ? 0 : pool.save(slab, bytes, checkpoint);
      const file = bytes === 0 ? null : files.fileOf(address);
      if (sizeClass === runClass && address === next && file === runFile && runCount < MAX_RUN)
        out.buffer[out.position - RUN_BYTES + 1] = ++runCount;
      else {
        const named = file === null ? 0 : addressOf(checkpoint.name(file), positionOf(address));
        const bank = Math.floor(named / BANK);
        if (file !== null && bank !== this.#bank)
          out
            .u8(NEW_BANK)
            .u8(0)
            .u32((this.#bank = bank));
        out
          .u8((runClass = sizeClass))
          .u8((runCount = 1))
          .u32(named % BANK);
        runFile = file;
      }
      next = bytes === 0 ? 0 : address + recordBytes(bytes) / UNIT_BYTES;
    }
    return slab;
  }
}

/** Reads the output of `SlabTable` into an empty pool. No slab is loaded. Rejects with `SNAPSHOT_DAMAGED`. */
export async function readSlabTable(reader: ChunkReader, pool: TabledPool): Promise<void> {
  const loading = pool.pager?.loading ?? null;
  if (loading === null) throw withoutFiles();
  const number = await reader.u32();
  const count = await reader.u32();
  pool.beginTable(number, count);
  let bank = 0;
  for (let done = 0; done < count;) {
    await reader.fill(RUN_BYTES);
    const { buffer } = reader;
    for (; done < count && reader.available >= RUN_BYTES; reader.at += RUN_BYTES) {
      const sizeClass = buffer[reader.at]!;
      const length = buffer[reader.at + 1]!;
      if ((done += length) > count)
        throw damaged('a slab table contains more slabs than its header declares');
      if (sizeClass === UNUSED_NUMBER) {
        pool.addUnused(length);
        continue;
      }
      if (sizeClass === NEW_BANK && length === 0) {
        bank = readU32(buffer, reader.at + 2);
        continue;
      }
      const address = bank * BANK + readU32(buffer, reader.at + 2);
      if (address > 0 && slotOf(address) === 0 && sizeClass < SLAB_BYTES.length) {
        pool.addRun(sizeClass, length, address);
        continue;
      }
      const file = loading.get(slotOf(address));
      const end = positionOf(address) + length * recordBytes(SLAB_BYTES[sizeClass] ?? Infinity);
      if (file === undefined || end > file.bytes)
        throw damaged("a slab's address is outside the snapshot's page files");
      pool.addRun(sizeClass, length, addressOf(file.slot, positionOf(address)));
    }
  }
}

function withoutFiles(): CordwoodError {
  const message =
    'This snapshot refers to page files, and the machine has no access to them. A machine that wraps another must pass ' +
    'on its `pools`, and call `restore` on that same machine.';
  return new CordwoodError('MACHINE_FAILED', message);
}
