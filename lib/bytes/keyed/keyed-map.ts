import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { copyWords, LastView } from '../short-copy.ts';
import { KeyedCursor, type KeyRange } from './keyed-cursor.ts';
import { KeyedEntry, LONG_VALUE_BYTES } from './keyed-entry.ts';
import type { KeyedMemory } from './keyed-memory.ts';
import {
  CELL_HEADER_BYTES,
  cellAt,
  insertCell,
  isLongValue,
  markCell,
  removeCell,
  resizeCell,
  search,
} from './page.ts';
import { baseOf, PageTree } from './page-tree.ts';
import type { UndoLog } from './undo-log.ts';

/** Keys of this length still leave space for a few others in a page. */
export const MAX_KEY_BYTES = 1024;
export const MAX_HEAD_BYTES = 64;

const keys = new LastView();
const values = new LastView();

/**
 * An ordered map from keys to values, both bytes, in a B+ tree whose pages are parts of a few large buffers. Keys are
 * sorted by their bytes; for UTF-8 text, this is the order of its characters.
 *
 * Each entry also has a head: `headBytes` bytes in which the owner of the map can store metadata, such as a revision.
 * The head of a new entry is all zeros, and it is kept when the value is replaced. Change it through `entry` after
 * `set` or `touch`.
 */
export class KeyedMap {
  /** Number of entries. */
  count = 0;
  /** Total size of all keys, heads and values. */
  bytes = 0;
  readonly headBytes: number;
  /** The entry that was found or set last. */
  readonly entry: KeyedEntry;
  /** @internal */
  readonly memory: KeyedMemory;
  readonly #journal: UndoLog;
  /** @internal */
  readonly tree: PageTree;

  /** @internal Use `KeyedStore.map`. */
  constructor(memory: KeyedMemory, journal: UndoLog, headBytes: number) {
    this.memory = memory;
    this.#journal = journal;
    this.headBytes = headBytes;
    this.tree = new PageTree(memory.pool, memory.views);
    memory.maps.push(this);
    this.entry = new KeyedEntry(headBytes, memory.longValues);
  }

  /** Points `entry` to the entry with the key `bytes[start, end)`. Returns false if there is none. */
  find(bytes: Uint8Array, start = 0, end: number = bytes.length): boolean {
    const { tree } = this;
    const index = tree.find(keys.of(bytes), start, end);
    if (index < 0) return false;
    this.entry.moveTo(tree.page, cellAt(tree.page, tree.base, index));
    return true;
  }

  /** Points `entry` to the first entry whose key is not below `bytes[start, end)`. Returns false if there is none. */
  seek(bytes: Uint8Array, start = 0, end: number = bytes.length): boolean {
    const { tree } = this;
    const index = tree.seek(keys.of(bytes), start, end);
    if (index < 0) return false;
    this.entry.moveTo(tree.page, cellAt(tree.page, tree.base, index));
    return true;
  }

  /** Same as `find`, but afterwards the head may be changed. */
  touch(bytes: Uint8Array, start = 0, end: number = bytes.length): boolean {
    const { tree } = this;
    const index = tree.open(keys.of(bytes), start, end);
    if (index < 0) return false;
    this.entry.moveTo(tree.page, cellAt(tree.page, tree.base, index));
    if (this.#journal.isOpen) this.#journal.keepEntry(this);
    return true;
  }

  /** Sets the value of the key `key[keyStart, keyEnd)` to a copy of `value[start, end)`. Returns whether the key is new. */
  set(
    key: Uint8Array,
    keyStart: number,
    keyEnd: number,
    value: Uint8Array,
    start: number,
    end: number,
  ): boolean {
    if (keyEnd - keyStart > MAX_KEY_BYTES) throw new RangeError(`A key has at most ${MAX_KEY_BYTES} bytes.`);
    const { tree, entry, headBytes } = this;
    const keyView = keys.of(key);
    const valueView = end > start ? values.of(value) : keyView;
    const keyBytes = keyEnd - keyStart;
    const isLong = isLongValue(keyBytes, headBytes, end - start);
    const tailBytes = headBytes + (isLong ? LONG_VALUE_BYTES : end - start);
    const index = tree.open(keyView, keyStart, keyEnd);
    let cell: number;
    if (index < 0) {
      if (this.#journal.isOpen) this.#journal.keepAbsence(this, keyView, keyStart, keyEnd);
      this.count++;
      this.bytes += keyBytes + headBytes + end - start;
      cell = this.#insert(~index, keyView, keyStart, keyEnd, tailBytes, noHead);
    } else {
      entry.moveTo(tree.page, cellAt(tree.page, tree.base, index));
      if (this.#journal.isOpen) this.#journal.keepEntry(this);
      this.bytes += end - start - entry.valueBytes;
      if (entry.overwrite(valueView, start, end)) return false;
      cell = this.#resize(index, keyView, keyStart, keyEnd, tailBytes);
    }
    const { page } = tree;
    const at = cell + CELL_HEADER_BYTES + keyBytes + headBytes;
    if (isLong) {
      page.setUint32(at, end - start, true);
      page.setUint32(at + 4, this.memory.longValues.write(valueView, start, end), true);
      markCell(page, cell);
    } else if (end > start) copyWords(valueView, start, end, page, at);
    entry.moveTo(page, cell);
    return index < 0;
  }

  /** Adds a cell with a key and a head to the open leaf. Returns its offset in `tree.page`. */
  #insert(
    index: number,
    key: DataView,
    start: number,
    end: number,
    tailBytes: number,
    head: DataView,
  ): number {
    const { tree, headBytes } = this;
    let cell = insertCell(tree.page, tree.base, index, key, start, end, tailBytes);
    if (cell < 0) cell = tree.splitLeaf(index, key, start, end, tailBytes);
    if (headBytes > 0) copyWords(head, 0, headBytes, tree.page, cell + CELL_HEADER_BYTES + end - start);
    return cell;
  }

  /** Makes room for another value of `entry`. Returns the offset of its cell in `tree.page`. */
  #resize(index: number, key: DataView, start: number, end: number, tailBytes: number): number {
    const { tree, entry, headBytes } = this;
    entry.freeValue();
    const cell = resizeCell(tree.page, tree.base, index, headBytes, tailBytes);
    if (cell >= 0) return cell;
    copyWords(entry.page, entry.headAt, entry.headAt + headBytes, keptHead, 0);
    removeCell(tree.page, tree.base, index);
    return this.#insert(index, key, start, end, tailBytes, keptHead);
  }

  /** Removes the entry with the key `bytes[start, end)`. Returns false if there is none. */
  delete(bytes: Uint8Array, start = 0, end: number = bytes.length): boolean {
    const { tree, entry } = this;
    const index = tree.open(keys.of(bytes), start, end);
    if (index < 0) return false;
    entry.moveTo(tree.page, cellAt(tree.page, tree.base, index));
    if (this.#journal.isOpen) this.#journal.keepEntry(this);
    this.count--;
    this.bytes -= entry.keyBytes + this.headBytes + entry.valueBytes;
    entry.freeValue();
    tree.removeFromLeaf(index);
    if (this.count === 0) tree.shed();
    return true;
  }

  /**
   * Moves the entry with the key `bytes[start, end)` to another map of the store, which must not have that key. Its head is all
   * zeros there. A value that is long in both maps is not read, so it may be lost. No journal may be open.
   */
  moveTo(target: KeyedMap, bytes: Uint8Array, start: number, end: number): void {
    const { entry, tree } = this;
    const key = keys.of(bytes);
    const index = tree.open(key, start, end);
    entry.moveTo(tree.page, cellAt(tree.page, tree.base, index));
    const { valueBytes, valueSlab } = entry;
    if (valueSlab < 0 || !isLongValue(end - start, target.headBytes, valueBytes)) {
      const value = new ByteWriter(valueBytes + 8);
      entry.copyValue(value);
      this.delete(bytes, start, end);
      target.set(bytes, start, end, value.buffer, 0, valueBytes);
      return;
    }
    this.count--;
    this.bytes -= end - start + this.headBytes + valueBytes;
    tree.removeFromLeaf(index);
    if (this.count === 0) tree.shed();
    target.count++;
    target.bytes += end - start + target.headBytes + valueBytes;
    const place = ~target.tree.open(key, start, end);
    const cell = target.#insert(place, key, start, end, target.headBytes + LONG_VALUE_BYTES, noHead);
    const { page } = target.tree;
    const at = cell + CELL_HEADER_BYTES + end - start + target.headBytes;
    page.setUint32(at, valueBytes, true);
    page.setUint32(at + 4, valueSlab, true);
    markCell(page, cell);
    target.entry.moveTo(page, cell);
    const { longValues, pool } = this.memory;
    for (const slab of longValues.slabsOf(valueSlab, valueBytes)) {
      pool.pager?.bad.noteMove(pool.addressOf(slab));
      pool.pager?.files?.noteMove(pool.addressOf(slab));
    }
  }

  /** Copies the value of a key to `out`. Returns false and writes nothing if there is no such key. */
  get(out: ByteWriter, bytes: Uint8Array, start = 0, end: number = bytes.length): boolean {
    if (!this.find(bytes, start, end)) return false;
    this.entry.copyValue(out);
    return true;
  }

  /** During `Pager.prefetch`, asks for what a search for the key `bytes[start, end)` will need, and for its value. */
  prefetch(bytes: Uint8Array, start: number, end: number, withValue = false): void {
    const { pool, longValues } = this.memory;
    const key = keys.of(bytes);
    const leaf = this.tree.leafAtHand(key, start, end);
    if (leaf < 0 || !withValue) return;
    const page = pool.view(leaf);
    const base = baseOf(pool, leaf);
    const index = search(page, base, key, start, end);
    if (index < 0) return;
    // `this.entry` must stay where it is.
    const entry = new KeyedEntry(this.headBytes, longValues);
    entry.moveTo(page, cellAt(page, base, index));
    if (entry.valueSlab >= 0) pool.isAtHand(entry.valueSlab);
  }

  /** Returns a cursor before the first entry of `range`. The map may change while the cursor is in use. */
  cursor(range: KeyRange = {}): KeyedCursor {
    return new KeyedCursor(this.memory, this.tree, this.headBytes, range);
  }
}

const keptHead = new DataView(new ArrayBuffer(MAX_HEAD_BYTES));
const noHead = new DataView(new ArrayBuffer(MAX_HEAD_BYTES));
