import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import type { ContentRange, EntryStub } from '../../../protocol/peer/peer-repair.ts';
import type { BadPage } from './bad-pages.ts';
import type { Slab } from './slab-sizes.ts';

/** What a slab holds, in terms that mean the same on every replica. */
export interface Place extends ContentRange {
  /** For a page of a tree: how many levels are below it. */
  readonly height: number;
}

/** How far `PoolContent.copy` has come. */
export type Copied =
  /** This replica has no such value or stack, or it is shorter. */
  | { readonly end: 'absent' }
  | { readonly end: 'all' }
  /** `rest` is the part of the range that is left. */
  | { readonly end: 'limit'; readonly rest: ContentRange }
  | {
      readonly end: 'unreadable';
      readonly rest: ContentRange;
      readonly page: BadPage;
      readonly stub?: EntryStub;
    };

/**
 * The owner of a pool's slabs, as far as a repair needs it. Slabs differ from node to node, so the damaged
 * node describes a bad page in terms of keys, a peer copies that content out of its own slabs, and the
 * damaged node builds a new page from it.
 */
export interface PoolContent {
  /** Equal for two pools of the same part if their places mean the same. */
  readonly layout: string;
  /** The names of the owners, if other code may number them differently. */
  readonly names?: readonly string[];
  /** Returns the place of a page if that takes only a few reads, and otherwise null. */
  find(page: BadPage): Place | null;
  /**
   * Finds the places that the `wanted` slabs have at the first step, and stops when it has found them all.
   * With `sweeps`, it visits everything, and frees the slabs to which only a replaced page referred. Returns
   * false if bad pages have hidden a part of the pool.
   */
  search(
    wanted: ReadonlySet<Slab>,
    found: (slab: Slab, place: Place) => void,
    sweeps: boolean,
  ): Generator<void, boolean, undefined>;
  /** Whether the present state, and not only a view, has this slab there. Throws `UnreadablePage`. */
  holds(slab: Slab, place: Place): boolean;
  /** Appends the content of a range to `out`. It stops where `isEnough` says so, but not before it has copied something. */
  copy(range: ContentRange, out: ByteWriter, isEnough: () => boolean): Copied;
  /** Gives a slab new memory with this content. Returns false, and changes nothing, if that does not fit the place. */
  refill(slab: Slab, place: Place, content: Uint8Array): boolean;
  /** For a place in a value: all slabs of that value, in order. Throws `UnreadablePage`. */
  partsOf?(place: Place): { readonly slab: Slab; readonly place: Place }[];
  /** For an owner without keys: how a discard names a place. */
  rangeOf?(place: Place): Pick<ContentRange, 'owner' | 'key' | 'before'>;
  /** Describes the content of a place, for messages. */
  describe(place: Place): string;
}

const MAX_SHOWN_BYTES = 120;

/** Returns a key in quotes. Keys mix text and numbers, so other bytes are written as `\x00`. */
export function quoted(key: Uint8Array): string {
  const shown = Array.from(key.subarray(0, MAX_SHOWN_BYTES), (byte) => {
    const character = String.fromCharCode(byte);
    return /[ !#-[\]-~]/.test(character) ? character : `\\x${byte.toString(16).padStart(2, '0')}`;
  });
  return `"${shown.join('')}${key.length > MAX_SHOWN_BYTES ? '…' : ''}"`;
}

/** The same for a key that is text, in any script. */
export function quotedText(key: Uint8Array): string {
  const text = Buffer.from(key).toString();
  if (text.includes('\ufffd')) return quoted(key);
  return JSON.stringify(text.length > MAX_SHOWN_BYTES ? `${text.slice(0, MAX_SHOWN_BYTES)}…` : text);
}
