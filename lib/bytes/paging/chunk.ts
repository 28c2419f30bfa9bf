import { type Slab, SLAB_BYTES } from './slab-sizes.ts';

/**
 * Slabs below this size share a chunk; larger ones have one each. A separate allocation for each small slab would take
 * more than a microsecond and burden the garbage collector, and a stack uses six of them before it reaches 4 KiB.
 */
const OWN_CHUNK_BYTES = 8192;
/** Only a few, because a chunk stays allocated as long as any of its slabs is in use. */
const MIN_SLABS = 16;
const MIN_CHUNK_BYTES = 16 * 1024;

/** Stands for the slab of a place that is not in use. */
export const NO_SLAB = -1;

/** Keeps a pointer to a slab from one command to the next. */
export interface SlabHolder {
  /** Called between two commands, when the slab has left its place in memory. */
  slabMoved(slab: Slab): void;
}

/** Returns the size of a chunk for slabs of `sizeClass`, in a pool that has `poolBytes` so far. */
export function chunkBytesOf(sizeClass: number, poolBytes: number): number {
  const bytes = SLAB_BYTES[sizeClass]!;
  if (bytes >= OWN_CHUNK_BYTES) return bytes;
  // Most pools stay small: each namespace has one for each data type.
  if (poolBytes < 8 * MIN_CHUNK_BYTES) return MIN_CHUNK_BYTES;
  return Math.max(2 ** (32 - Math.clz32(bytes * MIN_SLABS - 1)), MIN_CHUNK_BYTES);
}

/** Returns cleared memory. The unused part of a slab reaches disks and other nodes, so it must not hold old secrets. */
export function allocate(bytes: number): Uint8Array {
  return new Uint8Array(bytes);
}

/** One allocation, with up to 256 places for slabs of one size. */
export class Chunk {
  readonly view: DataView;
  readonly slabBytes: number;
  readonly number: number;
  readonly sizeClass: number;
  readonly memory: Uint8Array;
  /** The slab at each place that has ever been used. */
  readonly slabs: Slab[] = [];
  /**
   * For each place, the newest view at the time when its slab was taken; 0 if that is no longer known. Neither that view
   * nor any earlier one refers to the slab.
   */
  readonly takenAt: number[] = [];
  holders: (SlabHolder | undefined)[] | null = null;
  /** Number of places in use. */
  used = 0;
  /** The position among the chunks that slabs are taken from; −1 if this is none of them. */
  position = -1;
  readonly capacity: number;
  readonly #free: number[] = [];

  constructor(number: number, sizeClass: number, memory: Uint8Array) {
    this.view = new DataView(memory.buffer, memory.byteOffset, memory.length);
    this.slabBytes = SLAB_BYTES[sizeClass]!;
    this.number = number;
    this.sizeClass = sizeClass;
    this.memory = memory;
    this.capacity = Math.floor(memory.length / this.slabBytes);
  }

  get isFull(): boolean {
    return this.used === this.capacity;
  }

  /** Returns the place that `slab` gets. */
  take(slab: Slab, takenAt: number): number {
    this.used++;
    const place = this.#free.pop() ?? this.slabs.length;
    this.slabs[place] = slab;
    this.takenAt[place] = takenAt;
    return place;
  }

  give(place: number): void {
    this.used--;
    this.slabs[place] = NO_SLAB;
    if (this.holders !== null) this.holders[place] = undefined;
    this.#free.push(place);
  }
}

/** The chunks of one size that are not full. Slabs are taken from the last one. */
export class OpenChunks {
  readonly #chunks: Chunk[] = [];

  last(): Chunk | undefined {
    return this.#chunks.at(-1);
  }

  add(chunk: Chunk): void {
    chunk.position = this.#chunks.length;
    this.#chunks.push(chunk);
  }

  /** Does nothing if the chunk is not among them. */
  remove(chunk: Chunk): void {
    if (chunk.position < 0) return;
    const last = this.#chunks.pop()!;
    if (last !== chunk) {
      this.#chunks[chunk.position] = last;
      last.position = chunk.position;
    }
    chunk.position = -1;
  }
}
