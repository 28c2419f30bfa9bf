import { copyBytes, viewOf } from '../../../../protocol/byte-writer.ts';
import type { Items } from '../../../machine/shared/live-views.ts';

/**
 * Size of the blocks that contain the names. A name's position consists of the block's number and the offset in the
 * block.
 */
const BLOCK_BITS = 14;
const BLOCK_BYTES: number = 1 << BLOCK_BITS;
const BLOCK_MASK: number = BLOCK_BYTES - 1;
/** With fewer blocks than this, names are not moved to fill the gaps of dropped ones. */
const MIN_BLOCKS = 4;
/** How many names are examined for each name that is dropped. */
const TIDIED_AT_ONCE = 8;
const NO_MEMORY = new DataView(new ArrayBuffer(0));

/** The owner of a name, with the position and length of the name. */
export interface Named {
  nameAt: number;
  readonly nameBytes: number;
}

/**
 * The names of all stacks, stored one after the other. Each command compares one name. With ten thousand stacks, names
 * that were separate objects would have to be fetched from memory each time; here they stay in the processor's caches.
 *
 * There may be a million names, so no single command may have to move all of them.
 */
export class NameBytes {
  /** Blocks by number. The numbers of released blocks are reused. */
  readonly #blocks: DataView[] = [];
  /** Total size of the names in use in each block. */
  readonly #liveBytes: number[] = [];
  readonly #freeNumbers: number[] = [];
  /** The block to which names are added, and how full it is. */
  #last = -1;
  #end = BLOCK_BYTES;
  /** Total size of all names in use. */
  #bytes = 0;
  /** The owners that are still to be examined since there have been too many gaps. */
  #untidied: Iterator<Named> | null = null;

  /** Copies the name `source[start, end)` and returns where it begins. */
  add(source: Uint8Array, start: number, end: number): number {
    const length = end - start;
    if (this.#end + length > BLOCK_BYTES) this.#begin();
    const at = this.#last * BLOCK_BYTES + this.#end;
    copyBytes(source, start, end, this.of(at, length), 0);
    this.#end += length;
    this.#liveBytes[this.#last]! += length;
    this.#bytes += length;
    return at;
  }

  /**
   * Returns the name of `length` bytes at `at`, without copying it. The returned bytes never change, even if names are
   * moved or dropped.
   */
  of(at: number, length: number): Uint8Array {
    const block = this.#blocks[at >>> BLOCK_BITS]!;
    return new Uint8Array(block.buffer, block.byteOffset + (at & BLOCK_MASK), length);
  }

  /**
   * Whether the name of `length` bytes at `at` equals the bytes at `start` in `source`. Compares the end first, because
   * names often begin alike.
   */
  is(at: number, length: number, source: DataView, start: number): boolean {
    const names = this.#blocks[at >>> BLOCK_BITS]!;
    const place = at & BLOCK_MASK;
    let i = length - 4;
    for (; i >= 0; i -= 4) {
      if (names.getInt32(place + i, true) !== source.getInt32(start + i, true)) return false;
    }
    // The first word may overlap the second.
    if (length >= 4) return i === -4 || names.getInt32(place, true) === source.getInt32(start, true);
    for (i += 3; i >= 0; i--) if (names.getUint8(place + i) !== source.getUint8(start + i)) return false;
    return true;
  }

  /** Compares two names as `Buffer.compare` does. */
  compare(at: number, length: number, otherAt: number, otherLength: number): number {
    const names = this.#blocks[at >>> BLOCK_BITS]!;
    const others = this.#blocks[otherAt >>> BLOCK_BITS]!;
    const place = at & BLOCK_MASK;
    const otherPlace = otherAt & BLOCK_MASK;
    const end = Math.min(length, otherLength);
    let i = 0;
    for (; i + 4 <= end; i += 4) {
      const word = names.getUint32(place + i);
      const other = others.getUint32(otherPlace + i);
      if (word !== other) return word < other ? -1 : 1;
    }
    for (; i < end; i++) {
      const byte = names.getUint8(place + i);
      const other = others.getUint8(otherPlace + i);
      if (byte !== other) return byte < other ? -1 : 1;
    }
    return Math.sign(length - otherLength);
  }

  /** Returns one byte of the names. */
  byteAt(at: number): number {
    return this.#blocks[at >>> BLOCK_BITS]!.getUint8(at & BLOCK_MASK);
  }

  /**
   * Drops a name. If more than half of the memory is gaps, moves a few of the other names, whose owners are in `all`,
   * closer together, and updates their positions.
   */
  drop({ nameAt, nameBytes }: Named, all: Items<Named>): void {
    this.#forget(nameAt, nameBytes);
    const blocks = this.#blocks.length - this.#freeNumbers.length;
    if (blocks < MIN_BLOCKS || this.#bytes * 2 >= blocks * BLOCK_BYTES) {
      this.#untidied = null;
      return;
    }
    this.#untidied ??= all.values();
    for (let i = 0; i < TIDIED_AT_ONCE; i++) {
      const next = this.#untidied.next();
      if (next.done === true) {
        this.#untidied = null;
        return;
      }
      this.#tidy(next.value);
    }
  }

  #tidy(owner: Named): void {
    const { nameAt, nameBytes } = owner;
    const block = nameAt >>> BLOCK_BITS;
    if (block === this.#last || this.#liveBytes[block]! * 2 >= BLOCK_BYTES) return;
    owner.nameAt = this.add(this.of(nameAt, nameBytes), 0, nameBytes);
    this.#forget(nameAt, nameBytes);
  }

  #forget(at: number, length: number): void {
    const block = at >>> BLOCK_BITS;
    this.#bytes -= length;
    this.#liveBytes[block]! -= length;
    if (block !== this.#last) this.#letGo(block);
  }

  #begin(): void {
    const full = this.#last;
    this.#last = this.#freeNumbers.pop() ?? this.#blocks.length;
    this.#blocks[this.#last] = viewOf(Buffer.allocUnsafeSlow(BLOCK_BYTES));
    this.#liveBytes[this.#last] = 0;
    this.#end = 0;
    if (full >= 0) this.#letGo(full);
  }

  /** Releases a block that contains no names any more. Code that still refers to a name keeps the memory alive. */
  #letGo(block: number): void {
    if (this.#liveBytes[block]! > 0) return;
    this.#blocks[block] = NO_MEMORY;
    this.#freeNumbers.push(block);
  }
}

/** Maximum size of a block. It is so small that moving half a block takes less time than finding the position. */
const MAX_BLOCK = 256;

/**
 * Stacks sorted by the bytes of their names, for lists. They are stored in small blocks. There may be a million stacks,
 * so neither a new stack nor a list may require all of them to be sorted or moved.
 */
export class NameOrder<Stack extends Named> {
  readonly #names: NameBytes;
  /** None of the blocks is empty. */
  readonly #blocks: Stack[][] = [];

  constructor(names: NameBytes) {
    this.#names = names;
  }

  add(stack: Stack): void {
    const blocks = this.#blocks;
    const place = this.#blockOf(stack);
    const block = blocks[place];
    if (block === undefined) {
      blocks.push([stack]);
      return;
    }
    // Names are often added in ascending order, as those of a worker's stacks are.
    const last = block[block.length - 1]!;
    const isLast = this.#names.compare(last.nameAt, last.nameBytes, stack.nameAt, stack.nameBytes) < 0;
    const at = isLast ? block.length : this.#placeIn(block, stack);
    if (isLast && at < MAX_BLOCK) block.push(stack);
    else if (block.length < MAX_BLOCK) block.splice(at, 0, stack);
    // If the last block were split in half each time, ascending names would leave all blocks half empty.
    else if (at === MAX_BLOCK && place === blocks.length - 1) blocks.push([stack]);
    else {
      const upper = block.splice(MAX_BLOCK / 2);
      blocks.splice(place + 1, 0, upper);
      if (at <= block.length) block.splice(at, 0, stack);
      else upper.splice(at - block.length, 0, stack);
    }
  }

  /** Removes a stack. Its name must still exist. */
  drop(stack: Stack): void {
    const place = this.#blockOf(stack);
    const block = this.#blocks[place]!;
    if (block.length === 1) this.#blocks.splice(place, 1);
    else {
      // Comparing all references of a block takes less time than comparing a few long names.
      const at = block.indexOf(stack);
      if (at === 0) block.shift();
      else block.splice(at, 1);
    }
  }

  /** Yields the stacks from the first one on for which `isBefore` is false. The order must not change meanwhile. */
  *from(isBefore: (stack: Stack) => boolean): Generator<Stack, void, undefined> {
    const blocks = this.#blocks;
    const next = countBefore(blocks, (block) => isBefore(block[0]!));
    if (next > 0) {
      const block = blocks[next - 1]!;
      for (let i = countBefore(block, isBefore); i < block.length; i++) yield block[i]!;
    }
    for (let i = next; i < blocks.length; i++) yield* blocks[i]!;
  }

  /** Returns up to `limit` of the stacks that `from` would yield, several times as fast. */
  slice(isBefore: (stack: Stack) => boolean, limit: number): Stack[] {
    const blocks = this.#blocks;
    const first = Math.max(0, countBefore(blocks, (block) => isBefore(block[0]!)) - 1);
    let stacks: Stack[] = [];
    for (let i = first; i < blocks.length && stacks.length < limit; i++) {
      const from = i === first ? countBefore(blocks[i]!, isBefore) : 0;
      stacks = stacks.concat(blocks[i]!.slice(from, from + limit - stacks.length));
    }
    return stacks;
  }

  /**
   * Returns the index of the block that contains a stack, or should contain it: the last block whose first stack does
   * not come after it.
   */
  #blockOf({ nameAt, nameBytes }: Named): number {
    const names = this.#names;
    const blocks = this.#blocks;
    let low = 0;
    let high = blocks.length;
    while (high - low > 1) {
      const middle = (low + high) >>> 1;
      const first = blocks[middle]![0]!;
      if (names.compare(first.nameAt, first.nameBytes, nameAt, nameBytes) <= 0) low = middle;
      else high = middle;
    }
    return low;
  }

  #placeIn(block: readonly Named[], { nameAt, nameBytes }: Named): number {
    const names = this.#names;
    let low = 0;
    let high = block.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const other = block[middle]!;
      if (names.compare(other.nameAt, other.nameBytes, nameAt, nameBytes) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/** Returns the number of `items` for which `isBefore` is true. These must come first. */
function countBefore<Item>(items: readonly Item[], isBefore: (item: Item) => boolean): number {
  let low = 0;
  let high = items.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(items[middle]!)) low = middle + 1;
    else high = middle;
  }
  return low;
}
