import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { copyWords, LastView } from '../short-copy.ts';
import { KeyedCursor, type KeyRange } from './keyed-cursor.ts';
import { KeyedEntry, LONG_VALUE_BYTES } from './keyed-entry.ts';
import type { KeyedMemory } from './keyed-memory.ts';
import {
  CELL_HEADER_BYTES,
  cellAt,
  countOf,
  insertCell,
  markCell,
  MAX_CELL_BYTES,
  removeCell,
  search,
} from './page.ts';
import { baseOf, PageTree } from './page-tree.ts';

/** Keys of this length still leave space for a few others in a page. */
export const MAX_KEY_BYTES = 1024;
/** Longer values are stored outside the pages, so that a page holds enough entries. */
const MAX_VALUE_BYTES_IN_PAGE = 512;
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
    memory.trees.push(this.tree);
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
    const found = tree.find(keys.of(bytes), start, end);
    const index = found >= 0 ? found : ~found;
    if (index < countOf(tree.page, tree.base)) {
      this.entry.moveTo(tree.page, cellAt(tree.page, tree.base, index));
      return true;
    }
    // If there is such an entry, it is the first one of the next page.
    const cursor = this.cursor({ from: bytes.subarray(start, end) });
    return cursor.next() && this.find(cursor.key.buffer, 0, cursor.key.position);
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
    const { tree, entry } = this;
    const keyView = keys.of(key);
    const valueView = end > start ? values.of(value) : keyView;
    let index = tree.open(keyView, keyStart, keyEnd);
    const isNew = index < 0;
    if (isNew) {
      if (this.#journal.isOpen) this.#journal.keepAbsence(this, key, keyStart, keyEnd);
      index = ~index;
      this.count++;
      this.bytes += keyEnd - keyStart + this.headBytes + end - start;
    } else {
      entry.moveTo(tree.page, cellAt(tree.page, tree.base, index));
      if (this.#journal.isOpen) this.#journal.keepEntry(this);
      const before = entry.valueBytes;
      this.bytes += end - start - before;
      if (entry.overwrite(valueView, start, end)) return false;
      if (this.headBytes > 0) copyWords(entry.page, entry.headAt, entry.headAt + this.headBytes, head, 0);
      entry.freeValue();
      removeCell(tree.page, tree.base, index);
    }
    const keyBytes = keyEnd - keyStart;
    const isLong =
      end - start > MAX_VALUE_BYTES_IN_PAGE ||
      CELL_HEADER_BYTES + keyBytes + this.headBytes + end - start > MAX_CELL_BYTES;
    const tailBytes = this.headBytes + (isLong ? LONG_VALUE_BYTES : end - start);
    let cell = insertCell(tree.page, tree.base, index, keyView, keyStart, keyEnd, tailBytes);
    if (cell < 0) cell = tree.splitLeaf(index, keyView, keyStart, keyEnd, tailBytes);
    const { page } = tree;
    let at = cell + CELL_HEADER_BYTES + keyBytes;
    if (this.headBytes > 0) {
      copyWords(isNew ? noHead : head, 0, this.headBytes, page, at);
      at += this.headBytes;
    }
    if (isLong) {
      page.setUint32(at, end - start, true);
      page.setUint32(at + 4, this.memory.longValues.write(valueView, start, end), true);
      markCell(page, cell);
    } else copyWords(valueView, start, end, page, at);
    entry.moveTo(page, cell);
    return isNew;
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
    return true;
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

const head = new DataView(new ArrayBuffer(MAX_HEAD_BYTES));
const noHead = new DataView(new ArrayBuffer(MAX_HEAD_BYTES));

/** A larger buffer is released after the command. */
const KEPT_BYTES = 1 << 20;
/** Numbers per change: the offsets at which its key, head and value begin, and the offset at which it ends. */
const FIELDS = 4;

/** Copies of entries from before they changed. To restore them, the changes are undone in reverse order. */
export class UndoLog {
  #bytes = new ByteWriter(256);
  readonly #maps: KeyedMap[] = [];
  /** If there was no entry before, its head begins at −1. */
  readonly #places: number[] = [];

  /** Whether changes are recorded. */
  isOpen = false;

  /** Records all changes from now on. */
  begin(): void {
    this.#clear();
    this.isOpen = true;
  }

  #clear(): void {
    if (this.#maps.length === 0) return;
    this.#maps.length = 0;
    this.#places.length = 0;
    if (this.#bytes.buffer.length > KEPT_BYTES) this.#bytes = new ByteWriter(4096);
    this.#bytes.clear();
  }

  /** Records that a map has no entry with the key `bytes[start, end)`. */
  keepAbsence(map: KeyedMap, bytes: Uint8Array, start: number, end: number): void {
    const key = this.#bytes.position;
    this.#bytes.bytes(bytes, start, end);
    this.#add(map, key, -1, this.#bytes.position);
  }

  /** Records the entry that `map.entry` points to. */
  keepEntry(map: KeyedMap): void {
    const out = this.#bytes;
    const key = out.position;
    map.entry.copyKey(out);
    const head = out.position;
    map.entry.copyHead(out);
    const value = out.position;
    map.entry.copyValue(out);
    this.#add(map, key, head, value);
  }

  /** Undoes the changes since `begin`. */
  undo(): void {
    this.isOpen = false;
    const places = this.#places;
    const { buffer, view } = this.#bytes;
    for (let i = this.#maps.length - 1; i >= 0; i--) {
      const map = this.#maps[i]!;
      const [key, head, value, end] = places.slice(i * FIELDS, (i + 1) * FIELDS) as [
        number,
        number,
        number,
        number,
      ];
      if (head < 0) {
        map.delete(buffer, key, value);
        continue;
      }
      map.set(buffer, key, head, buffer, value, end);
      const { page, headAt } = map.entry;
      for (let at = head; at < value; at++) page.setUint8(headAt + at - head, view.getUint8(at));
    }
    this.#clear();
  }

  #add(map: KeyedMap, key: number, head: number, value: number): void {
    this.#maps.push(map);
    this.#places.push(key, head, value, this.#bytes.position);
  }
}
