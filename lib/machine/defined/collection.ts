import { ByteWriter, viewOf } from '../../../protocol/byte-writer.ts';
import { isPlainObject, isWellFormed } from '../../../protocol/msgpack/encodable.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { ValueWriter } from '../../../protocol/msgpack/value-writer.ts';
import { Limits } from '../../../protocol/constants.ts';
import { crc32 } from '../../../protocol/crc.ts';
import { type KeyedMap, MAX_KEY_BYTES } from '../../bytes/keyed/keyed-map.ts';
import type { KeyedCursor, KeyRange } from '../../bytes/keyed/keyed-cursor.ts';
import { headerBytes, mapLength, msgpackEnd } from '../../bytes/msgpack-in-place.ts';
import type { Pager } from '../../bytes/paging/pager.ts';
import { copyWords } from '../../bytes/short-copy.ts';
import type { Effects } from '../effects.ts';
import { CommandError } from '../faults/command-error.ts';
import { CommandFacts } from './command-facts.ts';
import type { Prefetchable } from './key-templates.ts';
import { writePlain } from './write-plain.ts';
import type { Topics } from '../topics.ts';
import { touchWaitKey } from './wait-keys.ts';

/** The entries to visit. All limits are optional, and an entry must satisfy all that are given. */
export interface EntryRange {
  /** Only keys that begin with this. */
  readonly prefix?: string | undefined;
  /** Only this key and those that come after it. */
  readonly from?: string | undefined;
  /** Only keys that come after this one, such as the last one of the page before. */
  readonly after?: string | undefined;
  /** Only keys that come before this one. */
  readonly before?: string | undefined;
  /** Begin with the last key and go backwards. Default: false. */
  readonly reverse?: boolean | undefined;
  /**
   * The number of entries to skip. As with `count`, the cost depends on the number of pages, not entries. Default:
   * 0.
   */
  readonly offset?: number | undefined;
}

/** A collection as seen by queries. */
export interface ReadonlyCollection<Value> {
  /** Number of entries. */
  readonly size: number;
  /**
   * Returns a copy of a value, or undefined if there is none. If you change the copy, put it back with `set`.
   *
   * @throws CommandError if the key is not a string of at most 1024 bytes
   */
  get(key: string): Value | undefined;
  /** Returns whether the collection has an entry with this key. */
  has(key: string): boolean;
  /**
   * Iterates over entries in UTF-8 byte order of their keys ('10' comes before '9'). The collection may be modified
   * during iteration: entries added ahead of the current position are visited, and deleted entries are not.
   */
  entries(range?: EntryRange): Generator<[string, Value], void, undefined>;
  /** Returns the first entry of a range, or undefined if it is empty. With a `prefix` alone, it is about as fast as `get`. */
  first(range?: EntryRange): [string, Value] | undefined;
  /** Visits keys only, which is faster than `entries`. */
  keys(range?: EntryRange): Generator<string, void, undefined>;
  /**
   * Returns the number of entries in a range. The cost depends on the number of pages in the range; a million
   * entries occupy a few thousand pages.
   */
  count(range?: EntryRange): number;
  /** Iterates over all entries, in the order of their keys. */
  [Symbol.iterator](): Generator<[string, Value], void, undefined>;
}

/** Part of the state of a machine: values by key. */
export interface Collection<Value> extends ReadonlyCollection<Value> {
  /** Stores a copy of a value, which can be anything that msgpack can represent. */
  set(key: string, value: Value): this;
  /**
   * Sets the given properties of an object value, and removes those given as `undefined`. The other properties are
   * neither decoded nor encoded, which saves time if they are large. Returns false if the key does not exist.
   */
  update(key: string, changes: Partial<Value>): boolean;
  /** Returns false if there was no such key. */
  delete(key: string): boolean;
}

/**
 * A key that is built as UTF-8 bytes, because concatenating strings for each key takes as long as the lookup.
 */
export class KeyBytes extends ByteWriter {}

/** A collection for the parts of this package, which may encode their keys and values themselves. */
export interface ByteCollection<Value> extends Collection<Value> {
  get(key: string | KeyBytes): Value | undefined;
  set(key: string | KeyBytes, value: Value): this;
  delete(key: string | KeyBytes): boolean;
  /** Returns the msgpack of a value, which is valid until any collection is used. */
  getEncoded(key: string | KeyBytes): ByteWriter | undefined;
  /** Stores the msgpack value that `value` has from `start` on. */
  setEncoded(key: string | KeyBytes, value: ByteWriter, start: number): void;
  /** Returns the first key that begins with `prefix`, which is valid until the next call. */
  firstKey(prefix: string | KeyBytes): KeyBytes | undefined;
  /** Returns the value of that key. */
  firstValue(prefix: string | KeyBytes): Value | undefined;
  /** Returns the size of a value that is stored apart from its key, without reading it; otherwise 0. */
  longBytes(key: string | KeyBytes): number;
  /**
   * Defers a change until the command has succeeded, because an undoable deletion must read the old value.
   * Only the first change of a command is deferred.
   */
  atCommit(change: () => void): void;
  /** See `KeyedMap.prefetch`. */
  prefetch(key: string | KeyBytes): void;
  readonly pager: Pager | null;
}

/** What the machine is doing, which determines what is allowed on its collections. */
export interface CollectionAccess {
  mode: 'none' | 'read' | 'write';
  /** See `ByteCollection.atCommit`. Undefined outside commands. */
  atCommit?: (() => void) | null | undefined;
  /** Is told of each write, so that replicas can compare them. */
  effects: Effects | null;
  /** Is told of each write if the machine has `waitKeys`. */
  topics?: Topics | undefined;
  /** The numbers that `effects` has for the names of the collections. */
  readonly interned: Map<string, number>;
  /** Is told of each key that is looked up or changed, see `KeyTemplates`. */
  onKey: ((collection: Prefetchable, key: string) => void) | null;
}

/** A larger buffer is released after use. */
const KEPT_BYTES = 1 << 20;
const keyBytes = Buffer.allocUnsafeSlow(MAX_KEY_BYTES + 4);
const keyView = viewOf(keyBytes);
const foundKey = new KeyBytes(MAX_KEY_BYTES);
/** The buffer for values; null while a value is encoded in it. */
let spare: ByteWriter | null = null;

/** A collection whose entries are stored as bytes in a map. */
export class KeyedCollection implements ByteCollection<unknown> {
  readonly #map: KeyedMap;
  readonly #access: CollectionAccess;
  readonly #seed: number;
  readonly #interned: number;

  constructor(name: string, map: KeyedMap, access: CollectionAccess) {
    this.#seed = crc32(name);
    this.#interned = access.interned.get(name) ?? 0;
    this.#map = map;
    this.#access = access;
  }

  get size(): number {
    this.#mayRead();
    return this.#map.count;
  }

  get(key: string | KeyBytes): unknown {
    const out = this.getEncoded(key);
    return out === undefined ? undefined : readStored(out);
  }

  getEncoded(key: string | KeyBytes): ByteWriter | undefined {
    this.#mayRead();
    if (!this.#map.find(keyBytes, 0, this.#useKey(key))) return undefined;
    const out = emptied();
    this.#map.entry.copyValue(out);
    return out;
  }

  longBytes(key: string | KeyBytes): number {
    this.#mayRead();
    const map = this.#map;
    return map.find(keyBytes, 0, writeKey(key)) && map.entry.valueSlab >= 0 ? map.entry.valueBytes : 0;
  }

  atCommit(change: () => void): void {
    if (this.#access.atCommit === null) this.#access.atCommit = change;
    else change();
  }

  get pager(): Pager | null {
    return this.#map.memory.pool.pager;
  }

  prefetch(key: string | KeyBytes): void {
    this.#map.prefetch(keyBytes, 0, writeKey(key), true);
  }

  has(key: string): boolean {
    this.#mayRead();
    return this.#map.find(keyBytes, 0, this.#useKey(key));
  }

  set(key: string | KeyBytes, item: unknown): this {
    if (this.#access.mode !== 'write') throw this.#refusal();
    if (item === undefined) throw new TypeError('undefined is not a value: use delete');
    // The value may have a getter that uses a collection. So it is encoded before the key, in a buffer of its own.
    const out = emptied();
    spare = null;
    if (!writePlain(out, item)) items.write(out, item);
    spare = out;
    this.#store(this.#useKey(key), out, 0);
    return this;
  }

  setEncoded(key: string | KeyBytes, value: ByteWriter, start: number): void {
    if (this.#access.mode !== 'write') throw this.#refusal();
    this.#store(writeKey(key), value, start);
  }

  update(key: string, changes: unknown): boolean {
    if (this.#access.mode !== 'write') throw this.#refusal();
    if (!isPlainObject(changes) && !(changes instanceof CommandFacts))
      throw new TypeError('give the changes as an object');
    // Encode the changes first: they may have a getter that uses a collection, and so the same buffers.
    const encoded = encodeProperties(changes);
    const keyEnd = this.#useKey(key);
    if (!this.#map.find(keyBytes, 0, keyEnd)) return false;
    const out = emptied();
    this.#map.entry.copyValue(out);
    const start = out.position;
    writeUpdated(out, start, encoded);
    this.#store(keyEnd, out, start);
    return true;
  }

  delete(key: string | KeyBytes): boolean {
    if (this.#access.mode !== 'write') throw this.#refusal();
    const keyEnd = this.#useKey(key);
    if (!this.#map.delete(keyBytes, 0, keyEnd)) return false;
    this.#access.effects?.write(this.#interned, this.#seed, keyBytes, keyEnd, 0);
    if (this.#access.topics !== undefined) touchWaitKey(this.#access.topics, this.#seed, keyBytes, keyEnd);
    return true;
  }

  *entries(range?: EntryRange): Generator<[string, unknown], void, undefined> {
    this.#mayRead();
    const cursor = this.#cursor(range);
    while (cursor.next()) {
      const out = emptied();
      cursor.entry.copyValue(out);
      yield [keyText(cursor.key), readStored(out)];
      this.#mayRead();
    }
  }

  first(range: EntryRange = {}): [string, unknown] | undefined {
    const { prefix = '', from, after, before, reverse, offset } = range;
    if ((from ?? after ?? before ?? offset) !== undefined || reverse === true)
      return this.entries(range).next().value ?? undefined;
    const value = this.firstValue(prefix);
    return value === undefined ? undefined : [keyText(foundKey), value];
  }

  firstValue(prefix: string | KeyBytes): unknown {
    if (this.firstKey(prefix) === undefined) return undefined;
    const out = emptied();
    this.#map.entry.copyValue(out);
    return readStored(out);
  }

  firstKey(prefix: string | KeyBytes): KeyBytes | undefined {
    this.#mayRead();
    const length = writeKey(prefix);
    if (!this.#map.seek(keyBytes, 0, length)) return undefined;
    foundKey.clear();
    this.#map.entry.copyKey(foundKey);
    const { buffer, position } = foundKey;
    for (let at = 0; at < length; at++) if (buffer[at] !== keyBytes[at]) return undefined;
    return position < length ? undefined : foundKey;
  }

  *keys(range?: EntryRange): Generator<string, void, undefined> {
    this.#mayRead();
    const cursor = this.#cursor(range);
    while (cursor.next()) {
      yield keyText(cursor.key);
      this.#mayRead();
    }
  }

  count(range?: EntryRange): number {
    this.#mayRead();
    return range === undefined ? this.#map.count : this.#cursor(range).count();
  }

  [Symbol.iterator](): Generator<[string, unknown], void, undefined> {
    return this.entries();
  }

  /** Writes a key to `keyBytes` and returns its length. */
  #useKey(key: string | KeyBytes): number {
    const { onKey } = this.#access;
    if (onKey !== null && typeof key === 'string') onKey(this, key);
    return writeKey(key);
  }

  /** Sets the key in `keyBytes` to the value that `out` has from `start` on. */
  #store(keyEnd: number, { buffer, position }: ByteWriter, start: number): void {
    this.#map.set(keyBytes, 0, keyEnd, buffer, start, position);
    const { effects, topics } = this.#access;
    if (topics !== undefined) touchWaitKey(topics, this.#seed, keyBytes, keyEnd);
    effects?.write(this.#interned, this.#seed, keyBytes, keyEnd, effects.checksumOf(buffer, start, position));
  }

  #cursor(range: EntryRange | undefined): KeyedCursor {
    const cursor = this.#map.cursor(toKeyRange(range));
    if (range?.offset !== undefined) cursor.skip(Math.floor(range.offset));
    return cursor;
  }

  #mayRead(): void {
    if (this.#access.mode === 'none') throw this.#refusal();
  }

  #refusal(): TypeError {
    return new TypeError(
      this.#access.mode === 'read'
        ? 'a query cannot change a collection: send a command'
        : 'a collection can be used only while a command or query of its machine runs',
    );
  }
}

function readStored({ buffer, position }: ByteWriter): unknown {
  return decodeValue(buffer, 0, position);
}

function emptied(): ByteWriter {
  if (spare === null || spare.buffer.length > KEPT_BYTES) spare = new ByteWriter(4096);
  spare.clear();
  return spare;
}

/** Writes a key to `keyBytes` and returns its length. */
function writeKey(key: unknown): number {
  if (key instanceof KeyBytes && key.position <= MAX_KEY_BYTES) {
    copyWords(key.view, 0, key.position, keyView, 0);
    return key.position;
  }
  if (typeof key === 'string' && key.length <= MAX_KEY_BYTES) {
    const { length } = key;
    let at = 0;
    for (; at < length; at++) {
      const code = key.charCodeAt(at);
      if (code > 0x7f) break;
      keyBytes[at] = code;
    }
    if (at === length) return length;
    const bytes = Buffer.byteLength(key);
    if (bytes <= MAX_KEY_BYTES && isWellFormed(key)) return keyBytes.write(key, 0, 'utf8');
  }
  const found = typeof key === 'string' ? 'a longer string, or half a surrogate pair' : describe(key);
  throw new CommandError(`A key is a string of at most ${MAX_KEY_BYTES} bytes, not ${found}.`);
}

function describe(given: unknown): string {
  return given === null ? 'null' : typeof given;
}

/** Converts a range of strings to a range of bytes, which ends before the first key that is not included. */
function toKeyRange(range: EntryRange = {}): KeyRange {
  const { prefix, from, after, before, reverse } = range;
  const lows: Buffer[] = [];
  const ends: Buffer[] = [];
  if (prefix !== undefined) {
    const bytes = copyOfKey(prefix);
    lows.push(bytes);
    // Text has no byte 0xff, so all keys with the prefix come before this.
    ends.push(Buffer.concat([bytes, Buffer.of(0xff)]));
  }
  if (from !== undefined) lows.push(copyOfKey(from));
  // The next possible key is the same one with a zero byte added.
  if (after !== undefined) lows.push(Buffer.concat([copyOfKey(after), Buffer.of(0)]));
  if (before !== undefined) ends.push(copyOfKey(before));
  return { from: lows.sort(inOrder).at(-1), before: ends.sort(inOrder)[0], reverse };
}

const inOrder = (a: Buffer, b: Buffer): number => Buffer.compare(a, b);

function copyOfKey(key: string): Buffer {
  return Buffer.from(keyBytes.subarray(0, writeKey(key)));
}

/** Encoded properties: each name, and its value or null if the property is to be removed. */
type EncodedProperties = readonly { readonly name: Uint8Array; readonly value: Uint8Array | null }[];

/**
 * Unlike the client's encoder, this ignores `toJSON`: replayed commands must store the same bytes as when
 * they first ran.
 */
const items = new ValueWriter(Limits.maxValueDepth);

function encodeItem(value: unknown): Uint8Array {
  const out = new ByteWriter(64);
  items.write(out, value);
  return out.take();
}

function encodeProperties(changes: object): EncodedProperties {
  return Object.entries(changes).map(([name, value]) => ({
    name: encodeValue(name),
    value: value === undefined ? null : encodeItem(value),
  }));
}

/**
 * Appends the object in `out[0, end)` to `out`, with `changes`. What does not change is copied as it is. Properties
 * keep their places, and new ones come last.
 *
 * @throws TypeError if the value is not an object
 */
function writeUpdated(out: ByteWriter, end: number, changes: EncodedProperties): void {
  let left = mapLength(out.buffer, 0, end);
  if (left < 0) throw new TypeError('update() changes objects only: use set()');
  const header = out.position;
  const isShort = left + changes.length < 16;
  if (isShort) out.u8(0x80);
  else out.u8(0xdf).u32(0);
  let count = 0;
  const added = new Set(changes);
  let at = headerBytes(out.buffer[0]!);
  let copied = at;
  for (; left > 0; left--) {
    const { buffer } = out;
    const nameEnd = msgpackEnd(buffer, at, end, 0);
    const next = msgpackEnd(buffer, nameEnd, end, Limits.maxValueDepth);
    const change = changes.find(
      ({ name }) => name.length === nameEnd - at && Buffer.compare(name, buffer.subarray(at, nameEnd)) === 0,
    );
    if (change === undefined) count++;
    else {
      added.delete(change);
      copyWithin(out, copied, at);
      copied = next;
      if (change.value !== null) count += writeProperty(out, change.name, change.value);
    }
    at = next;
  }
  copyWithin(out, copied, end);
  for (const { name, value } of added) if (value !== null) count += writeProperty(out, name, value);
  if (isShort) out.buffer[header] = 0x80 | count;
  else out.view.setUint32(header + 1, count);
}

function writeProperty(out: ByteWriter, name: Uint8Array, value: Uint8Array): 1 {
  out.bytes(name).bytes(value);
  return 1;
}

function copyWithin(out: ByteWriter, start: number, end: number): void {
  out.ensure(end - start);
  out.buffer.copyWithin(out.position, start, end);
  out.position += end - start;
}

function keyText({ buffer, position }: ByteWriter): string {
  return buffer.toString('utf8', 0, position);
}
