import { type ByteWriter, copyBytes, viewOf } from '../../../../protocol/byte-writer.ts';
import { Limits } from '../../../../protocol/constants.ts';
import { crc32 } from '../../../../protocol/crc.ts';
import { msgpackEnd } from '../../../bytes/msgpack-in-place.ts';
import { copyWords } from '../../../bytes/short-copy.ts';
import type { Slab, SlabPool } from '../../../bytes/slab-pool.ts';

/**
 * The lower end of a stack. A position counts the bytes of the stream including those that trims have removed, so an item
 * keeps its position for as long as it exists. Positions are equal on all replicas.
 *
 * ```
 * position  0     origin     start      floor       seams[0].start      seams[1].start    end
 *           |       |          |          |               |                   |            |
 * slabs     . . . . . released [ lowest slab              ][ full slab        ][ top slab       ]
 * items     . . . . . . . . . . . trimmed | firstItem | seams[0].item | … | seams[1].item  |
 *                                         |           ^ seams[0].itemAt   ^ seams[1].itemAt
 * SlabStack counts from here:             0                                              bytes
 *
 * origin <= start <= floor < seams[0].start < seams[1].start < end = floor + bytes
 * ```
 *
 * A trim raises `floor` and `firstItem`, and `start` when it releases a slab. If a stack becomes empty or is repacked,
 * `origin` and `start` move up to `floor`. `SlabStack.assertInvariants` checks this order.
 */
export interface Bottom {
  /** The position from which the sizes of the slabs are computed. */
  origin: number;
  /** The position of the lowest slab. Its bytes below `floor` are undefined. */
  start: number;
  /** The position of the oldest item. */
  floor: number;
  /** The number of the oldest item. Only differences between item numbers are equal on all replicas. */
  firstItem: number;
}

/** The beginning of a slab other than the lowest. Nothing below a seam can be popped while the seam exists. */
export interface Seam {
  readonly start: number;
  /** The log index at which the slab was added; 0 if it came from a snapshot. */
  readonly addedAt: number;
  /**
   * The number and position of an item that begins at or shortly before `start`. The number is −1 if the snapshot did not
   * record it, and then also in all lower seams.
   */
  item: number;
  itemAt: number;
}

/** What a stack and its captures have in common. */
export interface StackLayout {
  readonly id: number;
  readonly size: number;
  /** Length of the items. */
  readonly bytes: number;
  readonly bottom: Readonly<Bottom>;
  readonly seams: readonly Seam[];
  /** Called when a cursor is issued at the log index `index`. A capture has neither this method nor the next. */
  noteCursor?(index: number): void;
  /** Returns a position below which nothing has been popped after the entry `index`; 0 if that is not known. */
  unpoppedSince?(index: number): number;
}

const NO_BYTES = new Uint8Array(0);

/** Reads a stack at any depth, past the cache. No other slab may be accessed while it is in use. */
export class StackStream {
  readonly layout: StackLayout;
  readonly floor: number;
  readonly end: number;
  /** The length of the value that `itemBelow` has found last. */
  valueBytes = 0;
  /** The number of values that `copyShortItems` has copied last. */
  copiedValues = 0;
  readonly #pool: SlabPool;
  readonly #slabAt: (place: number) => Slab;
  /** The slab that was read last, and its position. */
  #bytes: Uint8Array = NO_BYTES;
  #start = 0;

  constructor(pool: SlabPool, layout: StackLayout, slabAt: (place: number) => Slab) {
    this.#pool = pool;
    this.#slabAt = slabAt;
    this.layout = layout;
    this.floor = layout.bottom.floor;
    this.end = this.floor + layout.bytes;
  }

  /** Returns the position beneath the top `depth` items. With known seams, it reads about one slab. */
  positionAt(depth: number): number {
    const { seams, size, bottom } = this.layout;
    const wanted = bottom.firstItem + size - depth;
    let place = countWhile(seams, ({ item }) => item < wanted);
    let { item, itemAt } = seams[place] ?? { item: bottom.firstItem + size, itemAt: this.end };
    if (size - depth < item - wanted) {
      let position = this.floor;
      for (let left = size - depth; left > 0; left--) position = this.#itemAbove(position);
      return position;
    }
    while (item > wanted) {
      itemAt = this.itemBelow(itemAt);
      item--;
      for (; place > 0 && seams[place - 1]!.start >= itemAt; place--)
        Object.assign(seams[place - 1]!, { item, itemAt });
    }
    return itemAt;
  }

  /**
   * Reads the slabs that certainly hold some of the `count` items below `position`, up to `maxBytes`. A query restarts for
   * each slab that it needs from the disk, and would otherwise copy its values again each time.
   */
  preload(position: number, count: number, maxBytes: number): void {
    if (!this.#pool.hasSpilled) return;
    const { seams, size, bottom } = this.layout;
    const place = countWhile(seams, ({ itemAt }) => itemAt < position);
    const lowestItem = Math.max(0, (seams[place]?.item ?? bottom.firstItem + size) - count);
    for (
      let i = place - 1;
      i >= 0 && seams[i]!.item > lowestItem && position - seams[i]!.start < maxBytes;
      i--
    )
      this.#seek(Math.min(position, seams[i]!.start) - 1);
  }

  /** Returns the position of the item that ends at `position`; −1 if the stack has no such item. */
  itemBelow(position: number): number {
    let length = 0;
    for (let unit = 1, byte = 0x80; byte >= 0x80; unit *= 128) {
      if (--position < this.floor || unit > 2 ** 28) return -1;
      const at = this.#seek(position);
      byte = this.#bytes[at]!;
      length += (byte & 0x7f) * unit;
    }
    this.valueBytes = length;
    return position - length < this.floor ? -1 : position - length;
  }

  /**
   * The fast path of a range: appends the values below `position` to `out`, top first, while they are valid, are shorter than
   * 128 bytes and lie in one slab. It stops after `count` values, and before `out` passes `maxPosition`. Returns the position of the last.
   */
  copyShortItems(position: number, count: number, out: ByteWriter, maxPosition: number): number {
    this.copiedValues = 0;
    if (position <= this.floor) return position;
    let end = this.#seek(position - 1) + 1;
    const bytes = this.#bytes;
    if (bytes[end - 1]! >= 0x80) return position;
    const lowest = Math.max(0, this.floor - this.#start);
    out.ensure(Math.min(end - lowest, 0x80 * count));
    const from = viewOf(bytes);
    const to = out.view;
    let at = out.position;
    let copied = 0;
    for (; copied < count && end > lowest; copied++) {
      const length = bytes[end - 1]!;
      const start = end - 1 - length;
      if (length >= 0x80 || start < lowest || at + length > maxPosition) break;
      if (msgpackEnd(bytes, start, end - 1, Limits.maxValueDepth) !== end - 1) break;
      copyWords(from, start, end - 1, to, at);
      at += length;
      end = start;
    }
    out.position = at;
    this.copiedValues = copied;
    return this.#start + end;
  }

  /** Copies `length` bytes from `position` to `target`. It begins with the last ones, because most readers move down. */
  copy(position: number, length: number, target: Uint8Array, at: number): void {
    while (length > 0) {
      const end = this.#seek(position + length - 1) + 1;
      const piece = Math.min(length, end);
      length -= piece;
      copyBytes(this.#bytes, end - piece, end, target, at + length);
    }
  }

  read(position: number, length: number): Uint8Array {
    const bytes = new Uint8Array(length);
    this.copy(position, length, bytes, 0);
    return bytes;
  }

  /** Returns the nearest seam below `position`; undefined in the lowest slab. */
  seamBelow(position: number): Seam | undefined {
    const { seams } = this.layout;
    return seams[countWhile(seams, ({ start }) => start < position) - 1];
  }

  /** Returns a checksum of the bytes between that seam, or the floor, and `position`. */
  checksumBelow(position: number): number {
    if (position === this.floor) return 0;
    const end = this.#seek(position - 1) + 1;
    return crc32(this.#bytes.subarray(Math.max(0, this.floor - this.#start), end));
  }

  /** Returns the end of the item at `position`. Its length comes last, so the value must be parsed. */
  #itemAbove(position: number): number {
    const at = this.#seek(position);
    const rest = this.end - position;
    let seen = Math.min(this.#bytes.length - at, rest);
    let length = msgpackEnd(this.#bytes, at, at + seen, Limits.maxValueDepth) - at;
    while (length < 0) {
      if (seen === rest) throw new Error(`stack ${this.layout.id} has no valid item at byte ${position}`);
      seen = Math.min(2 * seen, rest);
      length = msgpackEnd(this.read(position, seen), 0, seen, Limits.maxValueDepth);
    }
    return position + itemBytes(length);
  }

  /** Reads the slab that contains `position`, and returns the offset in it. */
  #seek(position: number): number {
    const offset = position - this.#start;
    return offset >= 0 && offset < this.#bytes.length ? offset : this.#turnTo(position);
  }

  #turnTo(position: number): number {
    const { seams, bottom } = this.layout;
    const place = countWhile(seams, ({ start }) => start <= position);
    this.#bytes = this.#pool.bytesOf(this.#slabAt(place), 0, Infinity, true);
    this.#start = (place === 0 ? bottom : seams[place - 1]!).start;
    return position - this.#start;
  }
}

/** A binary search for the first seam that fails the test. */
function countWhile(seams: readonly Seam[], test: (seam: Seam) => boolean): number {
  let low = 0;
  for (let high = seams.length; low < high;) {
    const middle = (low + high) >>> 1;
    if (test(seams[middle]!)) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Returns how many bytes an item of `length` bytes takes in a stack: the value, followed by its length. */
export function itemBytes(length: number): number {
  return length + trailerBytes(length);
}

/** Returns the size of the length trailer after a value of `length` bytes. */
export function trailerBytes(length: number): number {
  return length < 0x80 ? 1 : length < 0x4000 ? 2 : length < 0x200000 ? 3 : length < 0x10000000 ? 4 : 5;
}
