import { type ByteWriter, copyOf } from '../../../protocol/byte-writer.ts';
import type { LongValues } from '../long-values.ts';
import { UnreadablePage } from '../paging/bad-pages.ts';
import { bytesOf, copyWords } from '../short-copy.ts';
import { CELL_HEADER_BYTES, MARK } from './page.ts';

/**
 * Size of the reference that a cell contains instead of a long value: the value's length and the number of its first
 * slab.
 */
export const LONG_VALUE_BYTES = 8;
const NO_PAGE = new DataView(new ArrayBuffer(0));

/**
 * Points to an entry of a `KeyedMap`: its key, its value, and its head, a few bytes that the map's owner can use. Valid
 * until the map changes, and no longer than the command, query or tick: the page may be moved to disk after that.
 */
export class KeyedEntry {
  /** The buffer that contains the key and the head. */
  page: DataView = NO_PAGE;
  keyAt = 0;
  headAt = 0;
  valueBytes = 0;
  /** Whether the value is stored outside the page. The cell then has a reference in its place. */
  #isLong = false;
  #valueAt = 0;
  readonly #headBytes: number;
  readonly #longValues: LongValues;
  readonly #isScan: boolean;

  constructor(headBytes: number, longValues: LongValues, isScan = false) {
    this.#isScan = isScan;
    this.#headBytes = headBytes;
    this.#longValues = longValues;
  }

  /** @internal */
  moveTo(page: DataView, cell: number): void {
    const header = page.getInt32(cell, true);
    const headAt = cell + CELL_HEADER_BYTES + (header & 0xffff);
    const tailBytes = header >>> 16;
    const headBytes = this.#headBytes;
    // Storing an object costs a write barrier.
    if (page !== this.page) this.page = page;
    this.keyAt = cell + CELL_HEADER_BYTES;
    this.headAt = headAt;
    this.#valueAt = headAt + headBytes;
    this.#isLong = tailBytes >= MARK;
    this.valueBytes = tailBytes >= MARK ? page.getUint32(headAt + headBytes, true) : tailBytes - headBytes;
  }

  get keyBytes(): number {
    return this.headAt - this.keyAt;
  }

  copyKey(out: ByteWriter): void {
    this.#copy(out, this.keyAt, this.keyBytes);
  }

  copyHead(out: ByteWriter): void {
    this.#copy(out, this.headAt, this.#headBytes);
  }

  copyValue(out: ByteWriter): void {
    if (this.#isLong) this.#copyLong(out);
    else this.#copy(out, this.#valueAt, this.valueBytes);
  }

  /** @internal Copies key, head and value, one after the other. */
  copyAll(out: ByteWriter): void {
    const isLong = this.#isLong;
    this.#copy(out, this.keyAt, this.#valueAt - this.keyAt + (isLong ? 0 : this.valueBytes));
    if (isLong) this.copyValue(out);
  }

  /** Yields the value in pieces, without copying it. Each is valid until any map is accessed. */
  *valuePieces(): Generator<Uint8Array, void, undefined> {
    const at = this.#valueAt;
    const bytes = this.valueBytes;
    if (this.#isLong) yield* this.#longValues.pieces(this.#firstSlab(), bytes, this.#isScan);
    else yield bytesOf(this.page, at, at + bytes);
  }

  /** @internal Returns the first slab of a long value; −1 if the value is in the page. */
  get valueSlab(): number {
    return this.#isLong ? this.#firstSlab() : -1;
  }

  /** @internal Frees the memory of a long value. Call this before the entry is removed or its value replaced. */
  freeValue(): void {
    if (this.#isLong) this.#longValues.free(this.#firstSlab(), this.valueBytes);
  }

  /**
   * @internal Overwrites a value that is in the page and has the same length. Returns false if that is not the case.
   */
  overwrite(source: DataView, start: number, end: number): boolean {
    if (this.#isLong || this.valueBytes !== end - start) return false;
    copyWords(source, start, end, this.page, this.#valueAt);
    return true;
  }

  #firstSlab(): number {
    return this.page.getUint32(this.#valueAt + 4, true);
  }

  #copyLong(out: ByteWriter): void {
    try {
      this.#longValues.copyTo(out, this.#firstSlab(), this.valueBytes, this.#isScan);
    } catch (error) {
      // Records the key, or the repair would have to read all leaves to find out whose value the page holds.
      if (error instanceof UnreadablePage)
        error.page.key ??= copyOf(bytesOf(this.page, this.keyAt, this.headAt));
      throw error;
    }
  }

  #copy(out: ByteWriter, at: number, bytes: number): void {
    out.ensure(bytes);
    copyWords(this.page, at, at + bytes, out.view, out.position);
    out.position += bytes;
  }
}
