import { Limits } from '../../../protocol/constants.ts';
import {
  bigEndian,
  isContainer,
  isOneByte,
  lastScan,
  msgpackEnd,
  Scan,
} from '../../../protocol/msgpack/msgpack-scan.ts';

/** What V8 allocates on a 64-bit machine, in bytes. test/machine/defined/decoded-size.slow.test.ts measures it. */
const Heap = {
  slot: 8,
  number: 16,
  string: 24,
  binary: 224,
  date: 96,
  extension: 288,
  array: 48,
  object: 56,
  /** The hidden class for a new sequence of keys, or the table for keys that are array indexes. */
  shape: 160,
  /** An entry of an object that is a hash table. */
  entry: 72,
} as const;
/** V8 stores an object with more keys as a hash table. */
const MAX_SHAPED_KEYS = 16;
/** With more hidden classes than this, V8 may stop sharing them. */
const MAX_SHARED_SHAPES = 1024;
/** `readInput` holds this many copies of a value that contains a byte order mark. */
const COPIES_WITH_MARK = 3;

/** No result of `decodedSize` exceeds the encoded size by a larger factor. */
export const MAX_DECODED_PER_BYTE: number = 128 * COPIES_WITH_MARK;

/** Estimates the heap memory that `readInput` needs for `bytes[start, end)`, without decoding. The bytes may be anything. */
export function decodedSize(bytes: Uint8Array, start: number, end: number): number {
  const scan = new SizeScan(bytes, start, end);
  scan.value(Limits.maxValueDepth);
  return scan.total * (scan.hasMark ? COPIES_WITH_MARK : 1);
}

/** Stops where the decoders do: at an invalid byte, or at too deep a level. They have allocated what came before. */
class SizeScan {
  total = 0;
  hasMark = false;
  readonly #bytes: Uint8Array;
  readonly #end: number;
  #at: number;
  /** Hashes of the sequences of keys seen so far. Records with the same keys share a hidden class and its strings. */
  readonly #shapes = new Set<number>();

  constructor(bytes: Uint8Array, start: number, end: number) {
    this.#bytes = bytes;
    this.#at = start;
    this.#end = end;
  }

  value(levels: number): void {
    const at = this.#at;
    if (at >= this.#end) return;
    const type = this.#bytes[at]!;
    this.total += Heap.slot;
    if (isOneByte(type)) this.#at++;
    else if (!isContainer(type)) this.#scalar(type, at);
    else if (levels === 0) this.#at = this.#end;
    else {
      const header = type < 0xa0 ? 1 : type % 2 === 0 ? 3 : 5;
      const count = header === 1 ? type & 0x0f : bigEndian(this.#bytes, at + 1, header - 1);
      this.#at += header;
      if (type < 0x90 || type >= 0xde) this.#map(count, levels - 1);
      else {
        this.total += Heap.array;
        for (let i = 0; i < count && this.#at < this.#end; i++) this.value(levels - 1);
      }
    }
  }

  #scalar(type: number, at: number): void {
    const after = msgpackEnd(this.#bytes, at, this.#end, 0);
    this.#at = after < 0 ? this.#end : after;
    if (after < 0) return;
    const found = lastScan();
    this.hasMark ||= (found & Scan.byteOrderMark) !== 0;
    // A string with any character above U+00FF takes two bytes for each.
    if (type < 0xc0 || type >= 0xd9) this.total += after - at > 1 ? Heap.string + 2 * (after - at) : 0;
    else if ((found & Scan.binary) === 0) this.total += after - at > 3 ? Heap.number : 0;
    else if (type <= 0xc6) this.total += Heap.binary;
    else this.total += type >= 0xd6 && this.#bytes[at + 1] === 0xff ? Heap.date : Heap.extension;
  }

  #map(count: number, levels: number): void {
    const bytes = this.#bytes;
    const shapes = this.#shapes;
    this.total += Heap.object;
    for (let i = 0, shape = 0; i < count && this.#at < this.#end; i++) {
      const key = this.#at;
      const before = this.total;
      this.value(levels);
      if (count > MAX_SHAPED_KEYS) this.total += Heap.entry;
      else {
        for (let at = key; at < this.#at; at++) shape = (Math.imul(shape, 0x01000193) ^ bytes[at]!) >> 0;
        const isShareable = shapes.size < MAX_SHARED_SHAPES && isName(bytes, key);
        if (isShareable && shapes.has(shape)) this.total = before + Heap.slot;
        else {
          this.total += Heap.shape;
          if (isShareable) shapes.add(shape);
        }
      }
      this.value(levels);
    }
  }
}

/** Whether the key at `at` is a short string that cannot be an array index. */
function isName(bytes: Uint8Array, at: number): boolean {
  const first = bytes[bytes[at] === 0xd9 ? at + 2 : at + 1]!;
  return ((bytes[at]! & 0xe0) === 0xa0 || bytes[at] === 0xd9) && (first < 0x30 || first > 0x39);
}
