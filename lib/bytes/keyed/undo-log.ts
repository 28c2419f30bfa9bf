import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { copyWords } from '../short-copy.ts';
import type { KeyedEntry } from './keyed-entry.ts';

/** A larger buffer is released after the command. */
const KEPT_BYTES = 1 << 20;
/** Each change ends with `| keyBytes i32 | valueBytes i32 |`, so that they can be read backwards. */
const TRAILER_BYTES = 8;
/** In place of `valueBytes`: there was no entry, and only the key is kept. */
const ABSENT = -1;

/** What the log needs of a `KeyedMap`. */
interface UndoneMap {
  readonly headBytes: number;
  readonly entry: KeyedEntry;
  set(
    key: Uint8Array,
    keyStart: number,
    keyEnd: number,
    value: Uint8Array,
    start: number,
    end: number,
  ): boolean;
  delete(bytes: Uint8Array, start: number, end: number): boolean;
}

/** Copies of entries from before they changed. To restore them, the changes are undone in reverse order. */
export class UndoLog {
  /** Whether changes are recorded. */
  isOpen = false;
  readonly #bytes = new ByteWriter(256);
  /** The map of each change, up to `#count`. V8 would free the memory of an array that is emptied. */
  readonly #maps: UndoneMap[] = [];
  #count = 0;

  /** Records all changes from now on. */
  begin(): void {
    this.#clear();
    this.isOpen = true;
  }

  #clear(): void {
    if (this.#bytes.position > KEPT_BYTES) {
      this.#bytes.leave(4096);
      this.#maps.length = 0;
    }
    this.#bytes.clear();
    this.#count = 0;
  }

  /** Records that a map has no entry with the key `key[start, end)`. */
  keepAbsence(map: UndoneMap, key: DataView, start: number, end: number): void {
    const out = this.#bytes;
    out.ensure(end - start);
    copyWords(key, start, end, out.view, out.position);
    out.position += end - start;
    this.#add(map, end - start, ABSENT);
  }

  /** Records the entry that `map.entry` points to. */
  keepEntry(map: UndoneMap): void {
    const { entry } = map;
    entry.copyAll(this.#bytes);
    this.#add(map, entry.keyBytes, entry.valueBytes);
  }

  /** Undoes the changes since `begin`. */
  undo(): void {
    this.isOpen = false;
    const { buffer, view } = this.#bytes;
    let at = this.#bytes.position;
    for (let i = this.#count - 1; i >= 0; i--) {
      const map = this.#maps[i]!;
      const end = at - TRAILER_BYTES;
      const keyBytes = view.getInt32(end, true);
      const valueBytes = view.getInt32(end + 4, true);
      if (valueBytes === ABSENT) {
        map.delete(buffer, (at = end - keyBytes), end);
        continue;
      }
      const value = end - valueBytes;
      const head = value - map.headBytes;
      map.set(buffer, (at = head - keyBytes), head, buffer, value, end);
      copyWords(view, head, value, map.entry.page, map.entry.headAt);
    }
    this.#clear();
  }

  #add(map: UndoneMap, keyBytes: number, valueBytes: number): void {
    const out = this.#bytes;
    out.ensure(TRAILER_BYTES);
    const { view, position } = out;
    view.setInt32(position, keyBytes, true);
    view.setInt32(position + 4, valueBytes, true);
    out.position = position + TRAILER_BYTES;
    this.#maps[this.#count++] = map;
  }
}
