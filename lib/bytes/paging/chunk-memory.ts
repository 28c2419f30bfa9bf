import { allocate } from './chunk.ts';

const MIB = 1 << 20;
/** Released chunks are kept up to this share of the cache, within these limits. A few large values need several MiB. */
const SPARE_SHARE = 1 / 32;
const MIN_SPARE_BYTES = 2 * MIB;
const MAX_SPARE_BYTES = 8 * MIB;
/**
 * glibc gives an allocation above 32 MiB its own mapping, and unmaps it when it is freed. Smaller ones may
 * stay with the process.
 */
const ARENA_BYTES = 33 * MIB;
/** An arena is handed out in runs, each of which has chunks of one size. */
const RUN_BYTES = MIB;
/** So much of a cache needs no arena. */
export const SMALL_CACHE_BYTES: number = 16 * MIB;

interface Run {
  readonly free: Uint8Array[];
  used: number;
}

class Arena {
  readonly buffer = new ArrayBuffer(ARENA_BYTES);
  readonly runs = new Array<Run | null>(ARENA_BYTES / RUN_BYTES).fill(null);
  /** Whether it is to be given back. Nothing more is taken from it. */
  isClosing = false;
}

/**
 * The memory of a pager's chunks. The memory of released chunks is reused, because the garbage collector
 * would free it only after tens of megabytes had piled up. In a program that needs memory back, most of the
 * cache is in arenas: the allocator keeps small freed buffers, and the program's heap cannot use those.
 */
export class ChunkMemory {
  /** The memory that is held, but belongs to no chunk. */
  idleBytes = 0;
  /** Gives a buffer back to the system at once. Without it, no arenas are used. */
  discard: ((buffer: ArrayBuffer) => void) | undefined;
  /** Whether memory is zeroed before it is used again, as it is from the first vacuum on. */
  clears = false;
  readonly #spares = new Map<number, Uint8Array[]>();
  #spareBytes = 0;
  /** Size of the chunks outside of arenas. */
  #looseBytes = 0;
  #budgetBytes = 0;
  readonly #arenas = new Map<ArrayBufferLike, Arena>();
  readonly #closing = new Set<Arena>();
  /** By the size of their chunks, the runs that have a free one. */
  readonly #open = new Map<number, Set<Run>>();

  get hasClosing(): boolean {
    return this.#closing.size > 0;
  }

  /** Closes the arenas that a cache of this size does not need. */
  fit(budgetBytes: number): void {
    this.#budgetBytes = budgetBytes;
    const wanted = Math.max(0, Math.round((budgetBytes - SMALL_CACHE_BYTES) / ARENA_BYTES));
    if (this.#arenas.size - this.#closing.size <= wanted) return;
    for (const arena of [...this.#arenas.values()].filter(({ isClosing }) => !isClosing).slice(wanted)) {
      arena.isClosing = true;
      this.#closing.add(arena);
      for (const runs of this.#open.values())
        for (const run of arena.runs) if (run !== null) runs.delete(run);
    }
  }

  /** Whether a chunk must be evicted, so that its arena can go. */
  isInTheWay({ buffer }: Uint8Array): boolean {
    return this.#arenas.get(buffer)?.isClosing === true;
  }

  /** Gives back the closed arenas that are empty. Nothing may point into them any more. */
  discardEmpty(): void {
    for (const arena of this.#closing) {
      if (arena.runs.some((run) => run !== null)) continue;
      this.#closing.delete(arena);
      this.#arenas.delete(arena.buffer);
      this.idleBytes -= ARENA_BYTES;
      this.discard!(arena.buffer);
    }
  }

  take(bytes: number): Uint8Array {
    return this.clears ? this.#take(bytes).fill(0) : this.#take(bytes);
  }

  #take(bytes: number): Uint8Array {
    const spare = this.#spares.get(bytes)?.pop();
    if (spare !== undefined) this.#spareBytes -= bytes;
    const isLarge = this.discard !== undefined && this.#looseBytes >= SMALL_CACHE_BYTES;
    const run = spare === undefined && isLarge ? this.#runFor(bytes) : null;
    if (spare !== undefined || run !== null) this.idleBytes -= bytes;
    if (run === null) {
      this.#looseBytes += bytes;
      return spare ?? allocate(bytes);
    }
    run.used++;
    if (run.free.length === 1) this.#open.get(bytes)!.delete(run);
    return run.free.pop()!;
  }

  give(memory: Uint8Array): void {
    const { buffer, byteOffset, length } = memory;
    const arena = this.#arenas.get(buffer);
    this.idleBytes += length;
    if (arena === undefined) {
      this.#keep(memory);
      return;
    }
    const place = Math.floor(byteOffset / RUN_BYTES);
    const run = arena.runs[place]!;
    run.free.push(memory);
    if (--run.used === 0) {
      arena.runs[place] = null;
      this.#open.get(length)!.delete(run);
    } else if (!arena.isClosing) this.#open.get(length)!.add(run);
  }

  #keep(memory: Uint8Array): void {
    // The chunk may not have been counted, if its pool allocated it before joining the pager.
    this.#looseBytes = Math.max(0, this.#looseBytes - memory.length);
    const limit = Math.min(Math.max(SPARE_SHARE * this.#budgetBytes, MIN_SPARE_BYTES), MAX_SPARE_BYTES);
    // Start afresh, or sizes that are no longer asked for would keep the others out.
    if (this.#spareBytes + memory.length > limit) {
      this.#spares.clear();
      this.idleBytes -= this.#spareBytes;
      this.#spareBytes = 0;
    }
    const spares = this.#spares.get(memory.length);
    if (spares === undefined) this.#spares.set(memory.length, [memory]);
    else spares.push(memory);
    this.#spareBytes += memory.length;
  }

  /** Returns null if the budget has no room for another arena. */
  #runFor(bytes: number): Run | null {
    let runs = this.#open.get(bytes);
    if (runs === undefined) this.#open.set(bytes, (runs = new Set()));
    for (const run of runs) return run;
    let arena = [...this.#arenas.values()].find((each) => !each.isClosing && each.runs.includes(null));
    if (arena === undefined) {
      if (SMALL_CACHE_BYTES + (this.#arenas.size + 1) * ARENA_BYTES > this.#budgetBytes) return null;
      arena = new Arena();
      this.#arenas.set(arena.buffer, arena);
      this.idleBytes += ARENA_BYTES;
    }
    const { buffer } = arena;
    const place = arena.runs.indexOf(null);
    const chunkAt = (i: number): Uint8Array => new Uint8Array(buffer, place * RUN_BYTES + i * bytes, bytes);
    const free = Array.from({ length: Math.floor(RUN_BYTES / bytes) }, (_, i) => chunkAt(i)).reverse();
    const run = (arena.runs[place] = { free, used: 0 });
    runs.add(run);
    return run;
  }
}
