import type { ByteWriter } from '../../protocol/byte-writer.ts';
import type { ChunkReader } from './chunk-reader.ts';
import type { SlabTable } from './paging/slab-table.ts';
import { copyWords } from './short-copy.ts';
import { MAX_SLAB_BYTES, type Slab, type SlabPool } from './slab-pool.ts';
import type { SlabWiper } from './slab-wiper.ts';

/**
 * Values with slabs of their own: one each, or several if the largest is too small. They never change after they are
 * written, so views can share them.
 */
export class LongValues {
  readonly #pool: SlabPool;
  /**
   * For each full slab, the next slab of its value. The links are not stored in the slabs, so that removing a
   * value reads nothing. They are overwritten but never deleted, because a view may still follow them.
   */
  readonly #next = new Map<Slab, Slab>();

  constructor(pool: SlabPool) {
    this.#pool = pool;
  }

  /** Stores a copy of `source[start, end)`, which must not be empty. Returns the first slab. */
  write(source: DataView, start: number, end: number): Slab {
    const first = this.#writePiece(source, start, end);
    for (let last = first; (start += MAX_SLAB_BYTES) < end;) {
      const slab = this.#writePiece(source, start, end);
      this.#next.set(last, slab);
      last = slab;
    }
    return first;
  }

  /** Yields the value of `bytes` bytes that begins with `slab`. See `SlabPool.bytesOf`. */
  *pieces(slab: Slab, bytes: number, isScan: boolean): Generator<Uint8Array, void, undefined> {
    for (; bytes > MAX_SLAB_BYTES; bytes -= MAX_SLAB_BYTES, slab = this.#next.get(slab)!)
      yield this.#pool.bytesOf(slab, 0, bytes, isScan);
    yield this.#pool.bytesOf(slab, 0, bytes, isScan);
  }

  copyTo(out: ByteWriter, slab: Slab, bytes: number, isScan: boolean): void {
    out.ensure(bytes);
    if (bytes <= MAX_SLAB_BYTES) out.bytes(this.#pool.bytesOf(slab, 0, bytes, isScan));
    else for (const piece of this.pieces(slab, bytes, isScan)) out.bytes(piece);
  }

  /** Copies the bytes `[start, end)` of a value. */
  copyPart(out: ByteWriter, slab: Slab, start: number, end: number): void {
    for (; end > 0; start -= MAX_SLAB_BYTES, end -= MAX_SLAB_BYTES, slab = this.#next.get(slab)!) {
      const from = Math.max(start, 0);
      if (from < MAX_SLAB_BYTES) out.bytes(this.#pool.bytesOf(slab, from, end - from));
    }
  }

  /** Returns all slabs of the value of `bytes` bytes that begins with `slab`. It reads none. */
  slabsOf(slab: Slab, bytes: number): Slab[] {
    const slabs = [slab];
    for (; bytes > MAX_SLAB_BYTES; bytes -= MAX_SLAB_BYTES) slabs.push((slab = this.#next.get(slab)!));
    return slabs;
  }

  /** Makes a value unreadable. See `SlabPool.lose`. */
  lose(first: Slab, bytes: number): void {
    for (const slab of this.slabsOf(first, bytes)) this.#pool.lose(slab);
  }

  /** For the `Survey` of a vacuum. */
  note(wiper: SlabWiper, slab: Slab, bytes: number): void {
    wiper.noteValue(this.slabsOf(slab, bytes).at(-1)!, bytes % MAX_SLAB_BYTES);
  }

  /** Frees the memory as soon as no view refers to the value. */
  free(slab: Slab, bytes: number): void {
    for (; bytes > MAX_SLAB_BYTES; bytes -= MAX_SLAB_BYTES, slab = this.#next.get(slab)!)
      this.#pool.deferFree(slab);
    this.#pool.deferFree(slab);
  }

  /** Writes `| links u32 |` and `| slab u32 | next u32 |` for each, as far as the slabs are in `table`. */
  writeLinks(out: ByteWriter, table: SlabTable): void {
    const links = [...this.#next].filter(
      ([slab]) => table.has(slab) && this.#pool.bytes(slab) === MAX_SLAB_BYTES,
    );
    out.u32(links.length);
    for (const [slab, next] of links) out.u32(slab).u32(next);
  }

  async readLinks(reader: ChunkReader): Promise<void> {
    for (let left = await reader.u32(); left > 0; left--)
      this.#next.set(await reader.u32(), await reader.u32());
  }

  #writePiece(source: DataView, start: number, end: number): Slab {
    const pool = this.#pool;
    const bytes = Math.min(end - start, MAX_SLAB_BYTES);
    const slab = pool.takeFitting(bytes);
    copyWords(source, start, start + bytes, pool.view(slab), pool.start(slab));
    return slab;
  }
}
