import { viewOf } from '../../../protocol/byte-writer.ts';
import { MAX_MAP_KEY_BYTES, MAX_MAP_NAME_BYTES } from '../../../protocol/machines/maps.ts';

/** Space before a key for the time at which its entry expires. */
export const TIME_BYTES = 8;
export const ZERO_IN_NAME = 'The name of a map must not have a zero character.';

/**
 * The key of an entry in the store, which contains the entries of all maps: the name of the map, a zero byte, and the
 * key in the map. So the entries of a map are adjacent, and the maps are sorted by name. One instance is reused for all
 * commands.
 */
export class EntryKey {
  /** The buffer that contains the key, from `TIME_BYTES` to `end`. */
  readonly bytes: Buffer = Buffer.alloc(TIME_BYTES + MAX_MAP_NAME_BYTES + 1 + MAX_MAP_KEY_BYTES);
  readonly #view: DataView = viewOf(this.bytes);
  end = 0;
  /** Offset at which the name of the map ends. */
  nameEnd = 0;

  /**
   * Completes a key whose name was copied to `TIME_BYTES`, and whose key follows one byte after it. If that key is
   * empty, this one sorts before all keys of the map. Returns false if the name is not valid.
   */
  complete(nameEnd: number, end: number): boolean {
    const { bytes } = this;
    for (let i = TIME_BYTES; i < nameEnd; i++) if (bytes[i] === 0) return false;
    bytes[nameEnd] = 0;
    this.nameEnd = nameEnd;
    this.end = end;
    return true;
  }

  /** Copies the key of an entry from a cursor. */
  set(source: Uint8Array, start: number, end: number): void {
    this.bytes.set(source.subarray(start, end), TIME_BYTES);
    this.end = TIME_BYTES + end - start;
    this.nameEnd = this.bytes.indexOf(0, TIME_BYTES);
  }

  /** Writes a time before the key. Keys with times are sorted by time. */
  setTime(timeMs: number): void {
    this.#view.setUint32(0, Math.floor(timeMs / 4_294_967_296));
    this.#view.setUint32(4, timeMs >>> 0);
  }
}

/** Reads a time that `setTime` wrote. */
export function timeOf(key: Buffer): number {
  return key.readUInt32BE(0) * 4_294_967_296 + key.readUInt32BE(4);
}
