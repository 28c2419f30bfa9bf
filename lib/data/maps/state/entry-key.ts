import { viewOf } from '../../../../protocol/byte-writer.ts';
import type { KeyedCursor } from '../../../bytes/keyed/keyed-cursor.ts';
import { CACHE_PREFIXES, MAX_MAP_KEY_BYTES, MAX_MAP_NAME_BYTES } from '../operations.ts';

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
  readonly view: DataView = viewOf(this.bytes);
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

  /** Completes a whole key that was copied from the store. */
  endAt(end: number): void {
    this.end = end;
    this.nameEnd = this.bytes.indexOf(0, TIME_BYTES);
  }

  /** Copies the key at which a cursor over the entries stands. */
  copyFrom({ key }: KeyedCursor): void {
    this.endAt(TIME_BYTES + key.buffer.copy(this.bytes, TIME_BYTES, 0, key.position));
  }

  /** Whether the map belongs to a cache. */
  get isInCache(): boolean {
    return this.cachePrefix !== null;
  }

  /** The prefix of the map's name that makes it a cache, or null. */
  get cachePrefix(): string | null {
    for (const prefix of CACHE_PREFIXES) {
      let i = 0;
      while (i < prefix.length && this.bytes[TIME_BYTES + i] === prefix.charCodeAt(i)) i++;
      if (i === prefix.length) return prefix;
    }
    return null;
  }
}
