import type { ByteWriter } from '../../protocol/byte-writer.ts';
import { copyWords } from './short-copy.ts';
import { MAX_SLAB_BYTES, type Slab, type SlabPool } from './slab-pool.ts';

/** Blocks grow with the queue between these sizes, so that a short queue takes little space. */
const MIN_BLOCK_BYTES = 512;
const BLOCK_BYTES = 16 * 1024;

/** One slab of a queue, which holds the bytes `[start, end)` of its stream. */
export interface Block {
  slab: Slab;
  readonly capacity: number;
  readonly start: number;
  end: number;
  next: Block | null;
}

/**
 * A stream of bytes in slabs, which grows at its end and is cut at its start. Cutting reads nothing. Written bytes never
 * change, so views share the slabs. The division into blocks differs between replicas, and must decide nothing.
 */
export class SlabQueue {
  /** The queue holds the bytes `[start, end)` of its stream. */
  start: number;
  end: number;
  /** Both are null if the queue is empty. */
  #first: Block | null = null;
  #last: Block | null = null;
  readonly #pool: SlabPool;

  constructor(pool: SlabPool, start: number = 0) {
    this.#pool = pool;
    this.start = this.end = start;
  }

  get bytes(): number {
    return this.end - this.start;
  }

  /** Adds up to `MAX_SLAB_BYTES` adjacent bytes, which the caller must fill. Returns the block that ends with them. */
  extend(bytes: number): Block {
    const block = bytes <= this.#room() ? this.#last! : this.#addBlock(bytes);
    this.#pool.willChange(block.slab);
    block.end = this.end += bytes;
    return block;
  }

  /** Adds a copy of `source[start, end)`, which may be divided among several blocks. */
  append(source: DataView, start: number, end: number): void {
    while (start < end) {
      const bytes = Math.min(end - start, this.#room() || MAX_SLAB_BYTES);
      const block = this.extend(bytes);
      const at = this.placeOf(block, block.end - bytes);
      copyWords(source, start, (start += bytes), this.#pool.view(block.slab), at);
    }
  }

  /** Converts a position in the stream to an offset in the pool's `view` of the block. */
  placeOf(block: Block, position: number): number {
    return this.#pool.start(block.slab, block.capacity) + ((position - block.start) | 0);
  }

  /** Removes all bytes before `position`. */
  cutTo(position: number): void {
    if (position <= this.start) return;
    this.start = position;
    for (; this.#first !== null && this.#first.end <= position; this.#first = this.#first.next)
      this.#pool.deferFree(this.#first.slab);
    if (this.#first === null) this.#last = null;
  }

  copyTo(out: ByteWriter, start: number, end: number): void {
    for (const piece of this.pieces(start, end)) out.bytes(piece);
  }

  /**
   * Returns the bytes `[start, end)`, a piece for each block, without loading them into the cache. Each piece is valid
   * until the next access to any slab. If a view of the pool is open, the queue may change before they are read.
   */
  pieces(start: number = this.start, end: number = this.end): Iterable<Uint8Array> {
    const pool = this.#pool;
    const spans: number[] = [];
    for (let block = this.#first; block !== null && block.start < end; block = block.next) {
      const from = Math.max(start, block.start);
      if (from < block.end) spans.push(block.slab, from - block.start, Math.min(end, block.end) - from);
    }
    return {
      *[Symbol.iterator]() {
        for (let i = 0; i < spans.length; i += 3)
          yield pool.bytesOf(spans[i]!, spans[i + 1]!, spans[i + 2]!, true);
      },
    };
  }

  /** For a vacuum: replaces the first slab, which is the only one that can hold removed bytes. */
  wipe(): void {
    const pool = this.#pool;
    const block = this.#first;
    if (block === null || block.start === this.start) return;
    const source = pool.view(block.slab);
    const from = this.placeOf(block, this.start);
    const old = block.slab;
    block.slab = this.#zeroedSlab(block.capacity);
    const to = this.placeOf(block, this.start);
    copyWords(source, from, from + block.end - this.start, pool.view(block.slab), to);
    pool.deferFree(old);
  }

  #room(): number {
    const last = this.#last;
    return last === null ? 0 : last.start + last.capacity - last.end;
  }

  #addBlock(bytes: number): Block {
    const slab = this.#zeroedSlab(Math.max(bytes, MIN_BLOCK_BYTES, Math.min(this.bytes, BLOCK_BYTES)));
    const block = { slab, capacity: this.#pool.bytes(slab), start: this.end, end: this.end, next: null };
    if (this.#last === null) this.#first = block;
    else this.#last.next = block;
    return (this.#last = block);
  }

  /** The unused end of a slab must not keep deleted data from the earlier use of its memory. */
  #zeroedSlab(bytes: number): Slab {
    const slab = this.#pool.allocate(bytes);
    this.#pool.bytesOf(slab, 0, MAX_SLAB_BYTES).fill(0);
    return slab;
  }
}
