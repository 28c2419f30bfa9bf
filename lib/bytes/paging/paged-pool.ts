import type { Chunk } from './chunk.ts';
import type { Address } from './page-record.ts';
import type { Slab } from './slab-sizes.ts';

/** What a pager needs of a `SlabPool`. */
export interface PagedPool {
  readonly number: number;
  /** Memory that says where the slabs are that are in use. */
  readonly usedTableBytes: number;
  /** How many numbers it has given to slabs. */
  readonly numbers: number;
  /** Whether it belongs to a state that has been replaced. */
  readonly isRetired: boolean;
  leavePager(): void;
  /** Gives up a slab's record, whose content is `bytes`. */
  leaveFile(slab: Slab, bytes: Uint8Array): void;
  /**
   * Removes a chunk from memory, unless much of it has been used since the last call. Slabs that have been used move to
   * other chunks. Without `mayWrite`, slabs that have no copy on disk stay, and their chunk with them.
   */
  evict(chunk: Chunk, mayWrite: boolean): void;
  /** Whether the record at `address` is the copy of this slab. */
  isAt(slab: Slab, address: Address): boolean;
  /** Returns 0 for a slab without a copy on disk, and for a number that is not in use. */
  addressOf(slab: Slab): Address;
  bytes(slab: Slab): number;
  /** Loads a slab, and forgets its copy on disk. */
  willChange(slab: Slab): void;
  isInMemory(slab: Slab): boolean;
  /** Puts a slab into memory that is only on disk, with the content `bytes`. It does not count as used. */
  load(slab: Slab, bytes: Uint8Array): void;
  /** Gives a slab that cannot be read this content. */
  refill(slab: Slab, content: Uint8Array): void;
  /** Reclaims some slabs of closed views. Returns whether more are left. */
  settleSome(): boolean;
  /** Frees everything as soon as no view is open. */
  retire(): void;
}
