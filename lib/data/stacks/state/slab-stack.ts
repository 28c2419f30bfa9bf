import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import type { Tracked } from '../../../machine/shared/live-views.ts';
import type { Named } from './stack-names.ts';
import { copyWords, LastView } from '../../../bytes/short-copy.ts';
import { MAX_SLAB_BYTES, type Slab, type SlabHolder, type SlabPool } from '../../../bytes/slab-pool.ts';
import { Limits } from '../../../../protocol/constants.ts';
import { isOneByte, msgpackEnd } from '../../../bytes/msgpack-in-place.ts';
import { invariant } from '../../../core/invariant.ts';
import { PopMarks } from './pop-marks.ts';
import type { LogProgress } from './stack-range.ts';
import {
  type Bottom,
  itemBytes,
  type Seam,
  type StackLayout,
  StackStream,
  trailerBytes,
} from './stack-stream.ts';

/** A stack's first slab grows by copying up to this size; later slabs are chained. */
const MAX_FIRST_SLAB_BYTES = 4096;
/** A trim copies what remains into smaller slabs only after this much has been removed. It affects snapshots. */
const MIN_REPACK_BYTES = 512;
const UNTRIMMED: Readonly<Bottom> = { origin: 0, start: 0, floor: 0, firstItem: 0 };
const NO_SEAMS: readonly Seam[] = [];
/** Length of a line in the processor's caches. */
const LINE_BYTES = 64;
const NO_MEMORY = new DataView(new ArrayBuffer(0));
const trailer = new Uint8Array(8);
const trailerView = new DataView(trailer.buffer);
const pushing = new LastView();
const popping = new LastView();
/**
 * The two results of `#locate`: the lengths of the top value and of its trailer. Returning a pair would allocate an
 * object for each pop, and fields would take room in each of a million stacks. Every caller reads them at once.
 */
const located = { length: 0, trailer: 0 };

/** The content of a stack at one moment. It shares the stack's slabs. */
export interface StackCapture extends StackLayout {
  readonly name: Uint8Array;
  readonly slabs: readonly Slab[];
}

/**
 * One stack: a stream of bytes, divided into slabs. Each item is its value followed by its length, in a form that can
 * be read backwards. So a pop needs no index, and only removes the end of the stream.
 *
 * ```
 * | value … | length | value … | length |      length: 7 bits a byte, the last byte holds the lowest bits,
 *  bottom                          top ^               bit 7 set: one more byte before this one
 * ```
 *
 * All slabs but the top one are full, and an item may be spread over several. Values are always copied to contiguous
 * memory before they are parsed. A slab's size follows from where it begins, so slabs begin at the same bytes on all nodes.
 *
 * A trim raises the floor of the stream, and releases the slabs below it. The private fields count bytes from that floor, so
 * the lowest slab may begin at a negative offset. `Bottom` has a diagram.
 */
export class SlabStack implements Named, Tracked, SlabHolder, StackLayout {
  // The fields that a push needs come first, in the order in which they are laid out in memory: with many stacks, each
  // cache line of them must be fetched.
  /** Length of the name, and its position in the table's `NameBytes`. */
  nameBytes: number;
  nameAt: number;
  mark: number;
  /** Number of items. */
  size = 0;
  /** Length of the stream. */
  bytes = 0;
  /**
   * Bytes of the stream below this position may belong to a capture. A slab with such bytes is copied before they are
   * overwritten.
   */
  #sharedTo = 0;
  /**
   * The top slab: its memory, its offset there, and its length, which is 0 while there is no slab. Its memory is
   * `NO_MEMORY` until it is needed, and after the pager has moved it.
   */
  #top: DataView = NO_MEMORY;
  #base = 0;
  #room = 0;
  /** Number of bytes of the stream in the top slab; never 0 while there are slabs beneath it. */
  #used = 0;

  readonly #pool: SlabPool;
  #topSlab: Slab = 0;
  /** The slabs beneath the top one, the lowest first; null if there have never been any. */
  #beneath: Slab[] | null = null;
  /** The seam above each of those slabs. */
  #seams: Seam[] | null = null;
  /** Null if the stack has never been trimmed. */
  #bottom: Bottom | null = null;
  readonly #progress: LogProgress;
  readonly id: number;
  /** Hash of the name, for the table that finds this stack. */
  hash: number;
  /** Number of values that were popped or trimmed on this node. It is not part of the state. */
  taken = 0;
  /** The log index of the last pop on this node. It is not part of the state. */
  #poppedAt = 0;
  /** Null until this node has issued a cursor for the stack. */
  #popMarks: PopMarks | null = null;

  constructor(
    id: number,
    nameBytes: number,
    nameAt: number,
    hash: number,
    mark: number,
    { pool, progress }: { readonly pool: SlabPool; readonly progress: LogProgress },
  ) {
    this.id = id;
    this.hash = hash;
    this.nameBytes = nameBytes;
    this.nameAt = nameAt;
    this.mark = mark;
    this.#pool = pool;
    this.#progress = progress;
  }

  get bottom(): Readonly<Bottom> {
    return this.#bottom ?? UNTRIMMED;
  }

  get seams(): readonly Seam[] {
    return this.#seams ?? NO_SEAMS;
  }

  /** How many more bytes fit without a new seam. */
  get spareBytes(): number {
    return Math.max(this.#room, MAX_FIRST_SLAB_BYTES) - this.#used;
  }

  /** Copies the value `source[start, end)` onto the stack. */
  push(source: Uint8Array, start: number, end: number): void {
    const length = end - start;
    const need = itemBytes(length);
    const from = pushing.of(source);
    if (this.#used + need > this.#room || this.bytes < this.#sharedTo || this.#top === NO_MEMORY) {
      this.#makeWritable(need);
      if (this.#used + need > this.#room) {
        this.#pushStraddling(from, start, end);
        return;
      }
    }
    const top = this.#top;
    const at = this.#base + this.#used;
    copyWords(from, start, end, top, at);
    if (length < 0x80) top.setUint8(at + length, length);
    else copyWords(trailerView, 0, writeTrailer(trailer, length), top, at + length);
    this.#used += need;
    this.bytes += need;
    this.size++;
  }

  /** Reads the end of the stream, where the next push or pop will work, to bring it into the processor's caches. */
  touchEnd(): number {
    const top = this.#top;
    if (top === NO_MEMORY) return 0;
    const used = this.#used;
    const at = this.#base + used;
    const before = used > 0 ? top.getUint8(at - 1) : 0;
    return used + LINE_BYTES <= this.#room ? before ^ top.getUint8(at + LINE_BYTES - 1) : before;
  }

  /** Returns the length of the top value in bytes. The stack must not be empty. */
  topLength(): number {
    this.#locate();
    return located.length;
  }

  /** Copies the top value to `out`. The stack must not be empty. */
  top(out: ByteWriter): void {
    this.#locate();
    this.#copyTop(out);
  }

  /** Yields copies of the values, top first. The stack must not change meanwhile. */
  fromTop(): Generator<Uint8Array, void, undefined> {
    return readFromTop(
      this.#pool,
      (place) => this.#slabAt(place),
      this.#slabsBeneath(),
      this.#used,
      this.size,
    );
  }

  /** Copies the top value to `out` and removes it. The stack must not be empty. */
  pop(out: ByteWriter): void {
    this.#locate();
    this.#copyTop(out);
    const item = located.length + located.trailer;
    this.size--;
    this.taken++;
    this.bytes -= item;
    this.#poppedAt = this.#progress.index;
    this.#popMarks?.poppedTo(this.bottom.floor + this.bytes);
    if (item < this.#used && this.size > 0) this.#used -= item;
    else this.#dropSlabs(item);
  }

  noteCursor(index: number): void {
    (this.#popMarks ??= new PopMarks()).add(index);
  }

  unpoppedSince(index: number): number {
    if (this.#progress.restoredAt > index) return 0;
    return this.#poppedAt <= index ? Infinity : (this.#popMarks?.lowestSince(index) ?? 0);
  }

  /** Throws unless positions, slabs and item numbers agree. It reads the whole stack, so it is meant for tests. */
  assertInvariants(): void {
    const check = (holds: boolean, what: string): void =>
      invariant(holds, 'INTERNAL', `stack %: ${what}`, this.id);
    const { origin, start, floor, firstItem } = this.bottom;
    const { seams } = this;
    const stream = this.stream();
    check(
      origin <= start && start <= floor && floor < (seams[0]?.start ?? Infinity),
      'its positions are out of order',
    );
    check(seams.length === this.#slabsBeneath(), 'it does not have one seam above each full slab');
    let position = start;
    for (const [place, seam] of seams.entries()) {
      position += this.#pool.bytes(this.#slabAt(place));
      check(seam.start === position && seam.itemAt <= position, 'a seam is not at the end of its slab');
    }
    check(
      position + this.#used === stream.end && this.#used <= this.#room,
      'it does not end in its top slab',
    );
    check(this.size === 0 ? this.#room === 0 : this.#used > 0, 'its top slab is empty');
    position = stream.end;
    for (let item = firstItem + this.size - 1, place = seams.length - 1; item >= firstItem; item--) {
      position = stream.itemBelow(position);
      for (; place >= 0 && seams[place]!.item >= item; place--)
        check(
          seams[place]!.item === item && seams[place]!.itemAt === position,
          'a seam names the wrong item',
        );
    }
    check(position === floor, 'its size differs from the number of its items');
  }

  /** The stack must not change while the result is in use. */
  stream(): StackStream {
    return new StackStream(this.#pool, this, (place) => this.#slabAt(place));
  }

  /** Keeps only the top `keep` items, which must be fewer than there are. To keep none, it reads nothing. */
  trim(keep: number): void {
    const removedBytes = this.#bytesBelow(keep);
    const kept = this.#readForRepacking(removedBytes);
    const bottom = (this.#bottom ??= { ...UNTRIMMED });
    bottom.floor += removedBytes;
    bottom.firstItem += this.size - keep;
    this.taken += this.size - keep;
    this.size = keep;
    this.bytes -= removedBytes;
    this.#sharedTo = Math.max(0, this.#sharedTo - removedBytes);
    if (keep === 0 || kept !== null) {
      this.free();
      if (kept !== null) this.appendStream(kept, 0, kept.length, keep);
      return;
    }
    const seams = this.#seams;
    if (seams === null || seams.length === 0 || seams[0]!.start > bottom.floor) return;
    let count = 1;
    while (count < seams.length && seams[count]!.start <= bottom.floor) count++;
    bottom.start = seams.splice(0, count).at(-1)!.start;
    for (const slab of this.#beneath!.splice(0, count)) this.#pool.deferFree(slab);
  }

  /** Reads the slabs that `trim` would read. */
  readForTrim(keep: number): void {
    this.#readForRepacking(this.#bytesBelow(keep));
  }

  /** Lets this new stack begin where a trimmed one does. With `hasItems`, the next call must be `appendStream`. */
  beginAt(bottom: Readonly<Bottom>, hasItems: boolean): void {
    this.#bottom = { ...bottom };
    if (!hasItems) return;
    const { origin, start, floor } = bottom;
    this.#setTop(
      this.#pool.allocate(Math.max(floor - start, start === origin ? 0 : slabBytesAt(start - origin))),
    );
    this.#used = floor - start;
  }

  /** Appends a part of another stack's stream that consists of `count` whole items. */
  appendStream(source: Uint8Array, start: number, end: number, count: number): void {
    if (end === start) return;
    this.#makeWritable(end - start);
    this.#append(pushing.of(source), start, end, this.bytes);
    this.size += count;
  }

  /** Gives this empty stack the content of a capture, whose slabs are in its pool. Returns false if they do not fit it. */
  adopt({ size, bytes, slabs }: Pick<StackCapture, 'size' | 'bytes' | 'slabs'>): boolean {
    if (slabs.length === 0) return size === 0 && bytes === 0;
    const beneath = slabs.slice(0, -1);
    this.size = size;
    this.bytes = bytes;
    this.#beneath = beneath.length > 0 ? beneath : null;
    this.#setTop(slabs.at(-1)!);
    let { start } = this.bottom;
    this.#seams =
      this.#beneath?.map((slab) => ({
        start: (start += this.#pool.bytes(slab)),
        addedAt: 0,
        item: -1,
        itemAt: 0,
      })) ?? null;
    this.#used = this.bottom.floor + bytes - start;
    return this.#used > 0 && this.#used <= this.#room;
  }

  /** Keeps only the first `size` items, which take `bytes`. It reads nothing. */
  truncate(size: number, bytes: number): void {
    const count = this.bytes - bytes;
    this.size = size;
    this.bytes = bytes;
    this.#dropSlabs(count);
  }

  /** Gives all its slabs to an empty stack. */
  handOver(successor: SlabStack): void {
    successor.#bottom = this.#bottom;
    successor.adopt({ size: this.size, bytes: this.bytes, slabs: this.slabs() });
    successor.#seams = this.#seams;
    successor.#sharedTo = this.#sharedTo;
    this.size = this.bytes = this.#room = this.#used = 0;
    this.#top = NO_MEMORY;
    this.#beneath = this.#seams = this.#bottom = null;
  }

  /** Returns the current content, together with the stack's name. Later changes do not affect it. */
  capture(name: Uint8Array): StackCapture {
    if (this.bytes > this.#sharedTo) this.#sharedTo = this.bytes;
    return {
      id: this.id,
      name,
      size: this.size,
      bytes: this.bytes,
      slabs: this.slabs(),
      bottom: this.#bottom === null ? UNTRIMMED : { ...this.#bottom },
      seams: this.#seams?.slice() ?? NO_SEAMS,
    };
  }

  /** Returns all slabs, the lowest first. */
  slabs(): Slab[] {
    return this.#room > 0 ? [...(this.#beneath ?? []), this.#topSlab] : [];
  }

  /** Removes all items, and releases their memory. */
  free(): void {
    const count = this.bytes;
    this.bytes = 0;
    this.size = 0;
    this.#dropSlabs(count);
  }

  /**
   * Copies the top and lowest slabs, so that they no longer contain popped or trimmed bytes. A capture may
   * keep the old slabs.
   */
  renewEnds(): void {
    const { start, floor } = this.bottom;
    if (floor > start) {
      const end = this.seams[0]?.start ?? floor + this.bytes;
      this.replaceLowest(this.stream().read(floor, end - floor));
    }
    if (this.#used === this.#room) return;
    this.#loadTop();
    this.#replaceTop(this.#room);
    this.#sharedTo = Math.min(this.#sharedTo, this.bytes - this.#used);
  }

  /** Replaces the lowest slab, without reading it, by a new one that has `content` from the floor on. */
  replaceLowest(content: Uint8Array): void {
    const pool = this.#pool;
    const old = this.#slabAt(0);
    const slab = pool.takeFitting(pool.bytes(old));
    pool.bytesOf(slab, this.bottom.floor - this.bottom.start, content.length).set(content);
    if (this.#slabsBeneath() === 0) this.#setTop(slab);
    else this.#beneath![0] = slab;
    pool.deferFree(old);
  }

  slabMoved(slab: Slab): void {
    if (slab === this.#topSlab) this.#top = NO_MEMORY;
  }

  /** Returns the length of the items beneath the top `keep`. */
  #bytesBelow(keep: number): number {
    if (keep === 0) return this.bytes;
    const { start, floor } = this.bottom;
    if (this.size - keep === 1) {
      // A full stack loses one item with each push, so its lowest slab belongs in the cache.
      const pool = this.#pool;
      const slab = this.#slabAt(0);
      const slabBytes = pool.bytes(slab);
      const base = pool.start(slab, slabBytes);
      const at = base + floor - start;
      const end = msgpackEnd(pool.memory(slab), at, base + slabBytes, Limits.maxValueDepth);
      if (end >= 0) return itemBytes(end - at);
    }
    return this.stream().positionAt(keep) - floor;
  }

  /**
   * Returns the items that remain after a trim if they must move to new slabs; otherwise null. Slabs grow with their distance
   * from the origin, so a short history would end up in slabs of the largest size. At most one byte moves for two removed.
   */
  #readForRepacking(removedBytes: number): Uint8Array | null {
    const { origin, floor } = this.bottom;
    const keptBytes = this.bytes - removedBytes;
    if (keptBytes === 0 || keptBytes > MAX_SLAB_BYTES) return null;
    if (floor + removedBytes - origin < 2 * keptBytes + MIN_REPACK_BYTES) return null;
    return this.stream().read(floor + removedBytes, keptBytes);
  }

  #pushStraddling(source: DataView, start: number, end: number): void {
    const itemAt = this.bytes;
    this.#append(source, start, end, itemAt);
    this.#append(trailerView, 0, writeTrailer(trailer, end - start), itemAt);
    this.size++;
  }

  #locate(): void {
    if (this.#top === NO_MEMORY) this.#loadTop();
    const last = this.#top.getUint8(this.#base + this.#used - 1);
    if (last < 0x80) {
      located.length = last;
      located.trailer = 1;
    } else this.#locateLong();
  }

  #locateLong(): void {
    const pool = this.#pool;
    let place = this.#slabsBeneath();
    let at = this.#used - 1;
    let length = 0;
    let unit = 1;
    let size = 0;
    for (;;) {
      const slab = this.#slabAt(place);
      const byte = pool.view(slab).getUint8(pool.start(slab) + at);
      length += (byte & 0x7f) * unit;
      unit *= 128;
      size++;
      if (byte < 0x80) break;
      if (--at < 0) at = pool.bytes(this.#slabAt(--place)) - 1;
    }
    located.length = length;
    located.trailer = size;
  }

  #copyTop(out: ByteWriter): void {
    const length = located.length;
    const end = this.#used - located.trailer;
    if (end >= length) {
      out.ensure(length);
      copyWords(this.#top, this.#base + end - length, this.#base + end, popping.of(out.buffer), out.position);
      out.position += length;
    } else this.#copyStraddling(out, length);
  }

  #copyStraddling(out: ByteWriter, length: number): void {
    const pool = this.#pool;
    // Find the slab in which the value starts, then copy upwards.
    let place = this.#slabsBeneath();
    let start = this.#used - located.trailer - length;
    while (start < 0) start += pool.bytes(this.#slabAt(--place));
    for (let rest = length; rest > 0; start = 0) {
      const piece = pool.bytesOf(this.#slabAt(place++), start, rest);
      out.bytes(piece);
      rest -= piece.length;
    }
  }

  /** Makes the top slab writable. If it is still the small first slab, also makes room for `need` more bytes. */
  #makeWritable(need: number): void {
    if (this.#top === NO_MEMORY && this.#room > 0) this.#loadTop();
    const shared = this.bytes < this.#sharedTo;
    const wanted = this.#used + need;
    if (this.#slabsBeneath() === 0 && this.#room < MAX_FIRST_SLAB_BYTES && wanted > this.#room) {
      this.#replaceTop(Math.min(wanted, MAX_FIRST_SLAB_BYTES));
      // Only this slab can have been shared, and no view refers to the copy.
      this.#sharedTo = 0;
    } else if (shared && this.#used < this.#room) {
      this.#replaceTop(this.#room);
      // The slabs beneath may still be shared.
      this.#sharedTo = this.bytes - this.#used;
    } else if (shared) {
      // The slab is full, so the next byte goes to a new one.
      this.#sharedTo = this.bytes;
    }
  }

  /** Takes a new top slab of at least `bytes`, and copies the old one to it, if there is one. */
  #replaceTop(bytes: number): void {
    const from = this.#top;
    const start = this.#base;
    const isCopy = this.#room > 0;
    const old = this.#topSlab;
    this.#setTop(this.#pool.allocate(bytes));
    this.#loadTop();
    if (!isCopy) return;
    copyWords(from, start, start + this.#used, this.#top, this.#base);
    this.#giveUp(old, this.bytes - this.#used);
  }

  /** Appends to the stream, and adds slabs as they fill up. Call `#makeWritable` first. The `size` items end at `itemAt`. */
  #append(source: DataView, start: number, end: number, itemAt: number): void {
    while (start < end) {
      if (this.#used === this.#room) {
        (this.#beneath ??= []).push(this.#topSlab);
        const { origin, floor, firstItem } = this.bottom;
        (this.#seams ??= []).push({
          start: floor + this.bytes,
          addedAt: this.#progress.index,
          item: firstItem + this.size,
          itemAt: floor + itemAt,
        });
        this.#setTop(this.#pool.allocate(slabBytesAt(floor + this.bytes - origin)));
        this.#loadTop();
        this.#used = 0;
      }
      const piece = Math.min(this.#room - this.#used, end - start);
      copyWords(source, start, start + piece, this.#top, this.#base + this.#used);
      this.#used += piece;
      this.bytes += piece;
      start += piece;
    }
  }

  /** Removes `count` bytes from the end, at least all of the top slab's. `bytes` must already be the new length. */
  #dropSlabs(count: number): void {
    // Position in the stream at which the top slab begins.
    let slabStart = this.bytes + count - this.#used;
    let rest = count;
    const bottom = this.#bottom;
    if (this.bytes === 0 && bottom !== null) {
      rest += bottom.floor - bottom.start;
      bottom.origin = bottom.start = bottom.floor;
    }
    while (this.#room > 0 && rest >= this.#used) {
      rest -= this.#used;
      this.#giveUp(this.#topSlab, slabStart);
      const below = this.#beneath?.pop();
      this.#seams?.pop();
      if (below !== undefined) this.#setTop(below);
      else {
        // Clear the view as well as the length, because the view alone would keep a page.
        this.#top = NO_MEMORY;
        this.#room = 0;
      }
      this.#used = this.#room;
      slabStart -= this.#used;
    }
    this.#used -= rest;
  }

  #slabsBeneath(): number {
    return this.#beneath?.length ?? 0;
  }

  /** Returns the slab that has `place` slabs beneath it. */
  #slabAt(place: number): Slab {
    return this.#beneath?.[place] ?? this.#topSlab;
  }

  /** Releases a slab that begins at `start` in the stream. */
  #giveUp(slab: Slab, start: number): void {
    if (start < this.#sharedTo) this.#pool.deferFree(slab);
    else this.#pool.give(slab);
  }

  /** Does not load the slab, so that dropping a stack reads nothing. */
  #setTop(slab: Slab): void {
    this.#topSlab = slab;
    this.#top = NO_MEMORY;
    this.#room = this.#pool.bytes(slab);
  }

  #loadTop(): void {
    const pool = this.#pool;
    pool.hold(this.#topSlab, this);
    this.#top = pool.view(this.#topSlab);
    this.#base = pool.start(this.#topSlab);
  }
}

/** A quarter of the distance from the origin wastes little in a small stack, and leads to few slabs in a large one. */
function slabBytesAt(distance: number): number {
  return Math.max(MAX_FIRST_SLAB_BYTES, Math.min(distance / 4, MAX_SLAB_BYTES) | 0);
}

/** Like `SlabStack.fromTop`, for a capture. */
export function capturedFromTop(
  pool: SlabPool,
  { slabs, bytes, size, bottom, seams }: StackCapture,
): Generator<Uint8Array, void, undefined> {
  const used = bottom.floor + bytes - (seams.at(-1) ?? bottom).start;
  return readFromTop(pool, (place) => slabs[place]!, slabs.length - 1, used, size);
}

/** Reads `count` items backwards, from the first `used` bytes of the slab at `place`. */
function* readFromTop(
  pool: SlabPool,
  slabAt: (place: number) => Slab,
  place: number,
  used: number,
  count: number,
): Generator<Uint8Array, void, undefined> {
  const readBack = (length: number): Uint8Array => {
    const bytes = new Uint8Array(length);
    for (let rest = length; rest > 0;) {
      if (used === 0) used = pool.bytes(slabAt(--place));
      const piece = Math.min(rest, used);
      bytes.set(pool.bytesOf(slabAt(place), (used -= piece), piece), (rest -= piece));
    }
    return bytes;
  };
  for (let i = 0; i < count; i++) {
    let length = 0;
    for (let unit = 1, byte = 0x80; byte >= 0x80; unit *= 128) {
      byte = readBack(1)[0]!;
      length += (byte & 0x7f) * unit;
    }
    yield readBack(length);
  }
}

/** Writes the trailer of `length` to `target` and returns its size. */
export function writeTrailer(target: Uint8Array, length: number): number {
  const size = trailerBytes(length);
  let rest = length;
  // Trailers are read backwards: the last byte is read first. Every byte but the first one has a mark that another one
  // precedes it.
  for (let i = size - 1; i > 0; i--) {
    target[i] = (rest & 0x7f) | 0x80;
    rest = Math.floor(rest / 128);
  }
  target[0] = rest;
  return size;
}

/** Shorter runs of one-byte values are copied one by one. */
const MIN_RUN = 8;
const MAX_RUN = 8192;
/** The current run, with each value followed by its length, as in a stack. */
const run = new Uint8Array(2 * MAX_RUN);

/**
 * Copies `count` adjacent values in `bytes[at, end)` to a stack. There may be four million values of one byte each, and
 * all clients of the node have to wait meanwhile. So runs of one-byte values are copied many at a time.
 */
export function pushValues(
  stack: SlabStack,
  bytes: Uint8Array,
  at: number,
  end: number,
  count: number,
): void {
  const inRuns = end - at < 2 * count;
  while (at < end) {
    const runEnd = inRuns ? endOfRun(bytes, at, end) : at;
    if (runEnd - at >= MIN_RUN) {
      pushRun(stack, bytes, at, runEnd);
      at = runEnd;
    } else {
      const after = msgpackEnd(bytes, at, end, Limits.maxValueDepth);
      stack.push(bytes, at, after);
      at = after;
    }
  }
}

function endOfRun(bytes: Uint8Array, at: number, end: number): number {
  const furthest = Math.min(end, at + MAX_RUN);
  while (at < furthest && isOneByte(bytes[at]!)) at++;
  return at;
}

function pushRun(stack: SlabStack, bytes: Uint8Array, at: number, end: number): void {
  let to = 0;
  for (let i = at; i < end; i++) {
    run[to++] = bytes[i]!;
    run[to++] = 1;
  }
  stack.appendStream(run, 0, to, end - at);
}

/** Returns the size in a stack of the valid values that lie back to back in `bytes[at, end)`. */
export function itemBytesOf(bytes: Uint8Array, at: number, end: number): number {
  let sum = 0;
  while (at < end) {
    const after = isOneByte(bytes[at]!) ? at + 1 : msgpackEnd(bytes, at, end, Limits.maxValueDepth);
    sum += itemBytes(after - at);
    at = after;
  }
  return sum;
}
