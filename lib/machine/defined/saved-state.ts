import { isDeepStrictEqual } from 'node:util';
import { ExtData } from '@msgpack/msgpack';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import {
  faultOfInstance,
  isBytes,
  isDate,
  isPlainObject,
  isPlainPrototype,
} from '../../../protocol/msgpack/encodable.ts';
import { objectOf } from '../../../protocol/msgpack/index-keys.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { writeExtension, writeNumber, writeString } from '../../../protocol/msgpack/msgpack-write.ts';
import { Misfit, ValueWriter } from '../../../protocol/msgpack/value-writer.ts';

/** Type of the msgpack extension that contains a state with escapes. Types from 0 on belong to applications. */
const ESCAPED = -100;

/**
 * Encodes a state that goes into a snapshot unchanged, without `save`.
 *
 * @throws TypeError for anything that would come back changed: a Map would be `{}`, an instance of a class would lose
 *   its methods
 */
export function encodeState(state: unknown, memory?: StateMemory): Uint8Array {
  return encodeWhole(state, StateWriter, memory);
}

/**
 * Encodes the result of a machine's `save`, from which `load` restores the state. Like `encodeState`, but accepts any
 * kind of bytes and any map.
 */
export function encodeSaved(state: unknown, memory?: StateMemory): Uint8Array {
  return encodeWhole(state, SavedWriter, memory);
}

/**
 * Encodes a state, with escapes if necessary. msgpack cannot represent `undefined`, nor a string that was cut in the
 * middle of a character. The first would be lost and the second changed, and a node that starts from the snapshot would
 * then give different answers from the other nodes. So a state with any of them, or with −0, is written with escapes.
 */
function encodeWhole(state: unknown, Writer: typeof SavedWriter, memory?: StateMemory): Uint8Array {
  const out = new ByteWriter(1024, memory?.allocate);
  try {
    new Writer(false).write(out, state);
    return written(out);
  } catch (error) {
    if (error !== needsEscapes) throw error;
  }
  new Writer(true).write(out, state);
  const escaped = new ByteWriter(out.position + 8, memory?.allocate);
  writeExtension(escaped, ESCAPED, written(out));
  return written(escaped);
}

/** Smaller buffers are allocated and collected normally. */
const SHARED_FROM = 1 << 20;

/**
 * Memory for the saved states of one machine. A buffer that was given back is reused for the next state.
 *
 * It is a SharedArrayBuffer although only one thread uses it, because the runtime counts all other memory. From 64 MB
 * on, the runtime would interrupt the process for a garbage collection over the millions of objects in the state, which
 * takes longer than writing them (measured: half of the time of a snapshot).
 */
export class StateMemory {
  #spare: Buffer | null = null;

  readonly allocate = (bytes: number): Buffer => {
    const spare = this.#spare;
    if (spare !== null && spare.length >= bytes) {
      this.#spare = null;
      return spare;
    }
    return bytes < SHARED_FROM ? Buffer.allocUnsafeSlow(bytes) : Buffer.from(new SharedArrayBuffer(bytes));
  };

  /** Takes back the memory of a state that is no longer read. */
  giveBack({ buffer }: Uint8Array): void {
    if (buffer.byteLength >= SHARED_FROM && buffer.byteLength >= (this.#spare?.length ?? 0))
      this.#spare = Buffer.from(buffer);
  }
}

/** Returns the written bytes. Unlike `take`, this does not allocate another buffer of that size. */
function written(out: ByteWriter): Uint8Array {
  return out.buffer.subarray(0, out.position);
}

/**
 * Decodes the output of `encodeState` or `encodeSaved` in `bytes[start, end)`. Throws if the bytes are not one msgpack
 * value. Everything that can be saved can also be read. This includes the key `__proto__`, which the library refuses,
 * because keys may come from clients.
 */
export function decodeState(bytes: Uint8Array, start = 0, end: number = bytes.length): unknown {
  const state = decodeValue(bytes, start, end, MAX_STATE_DEPTH);
  if (!(state instanceof ExtData) || state.type !== ESCAPED) return state;
  // The library's type allows a function in place of the bytes, but only for encoding.
  const content = state.data as Uint8Array;
  return unescapeState(decodeValue(content, 0, content.length, MAX_STATE_DEPTH));
}

/**
 * Throws a TypeError for properties that `encodeState` would miss: computed ones, and those that are not enumerable.
 * Too slow for a large state.
 */
export function assertValuesOnly(state: unknown): void {
  if (typeof state !== 'object' || state === null || ArrayBuffer.isView(state)) return;
  for (const key of Reflect.ownKeys(state)) {
    if (Array.isArray(state) && key === 'length') continue;
    const property = Object.getOwnPropertyDescriptor(state, key)!;
    if (typeof key === 'symbol' || property.enumerable !== true || !('value' in property))
      throw new TypeError(`the property ${String(key)} would be lost, or restored as a plain value`);
    assertValuesOnly(property.value);
  }
}

/**
 * Maximum nesting depth of a state. It is higher than for the values that clients send, because the state does not come
 * from a stranger.
 */
const MAX_STATE_DEPTH = 1000;

/** Thrown by a writer without escapes at the first value that needs them. */
const needsEscapes: Error = new Error('the state must be written with escapes');

/**
 * Larger arrays are not checked through a list of their indices, because that takes several times as long as writing
 * them.
 */
const MAX_LISTED_ITEMS = 1000;

/**
 * Writes the result of a machine's `save`, and refuses objects that would lose their methods. Use a new writer for each
 * state.
 */
class SavedWriter extends ValueWriter {
  readonly #escapes: boolean;

  /** With `escapes`, values that msgpack cannot represent are escaped (see `TO_ESCAPE`). */
  constructor(escapes: boolean) {
    super(MAX_STATE_DEPTH);
    this.#escapes = escapes;
  }

  protected override text(out: ByteWriter, text: string): void {
    if (this.#escapes) writeString(out, escapeText(text));
    else if (!writeString(out, text)) throw needsEscapes;
  }

  protected override number(out: ByteWriter, value: number): void {
    if (value === 0 && Object.is(value, -0)) this.#escape(out, MINUS_ZERO);
    else writeNumber(out, value);
  }

  protected override bigint(): void {
    throw new Misfit(TypeError, 'a BigInt would be restored as a number: use a string');
  }

  protected override nothing(out: ByteWriter): void {
    this.#escape(out, UNDEFINED);
  }

  protected override get keepsUndefined(): boolean {
    return true;
  }

  protected override check(object: object, prototype: object | null): void {
    if (prototype === null || isPlainPrototype(prototype) || Array.isArray(object)) return;
    if (isBytes(object) || isDate(object) || object instanceof ExtData) return;
    const name = String((object.constructor as { name?: unknown } | undefined)?.name);
    const fault = faultOfInstance(object) ?? `an instance of ${name} would be restored as a plain object`;
    throw new Misfit(TypeError, fault);
  }

  #escape(out: ByteWriter, escape: string): void {
    if (!this.#escapes) throw needsEscapes;
    writeString(out, escape);
  }
}

/** Writes states that are saved without `save`. It also refuses values that would come back as another type. */
class StateWriter extends SavedWriter {
  readonly #visit = Visit.next();

  protected override check(object: object, prototype: object | null): void {
    if (prototype !== Object.prototype) {
      super.check(object, prototype);
      if (prototype === null)
        throw new Misfit(TypeError, 'an object without a prototype would be restored with one');
      if (Array.isArray(object)) {
        if (!holdsItemsOnly(object)) {
          const fault = 'an array would be restored without its holes, and without properties of its own';
          throw new Misfit(TypeError, fault);
        }
      } else if (isBytes(object) && !Object.hasOwn(prototype, 'BYTES_PER_ELEMENT')) {
        // `in` and `toString` would give other results, and a Buffer has methods of its own.
        throw new Misfit(TypeError, `a ${object.constructor.name} would be restored as a Uint8Array`);
      }
    }
    if (Visit.isSecond(object, this.#visit))
      throw new Misfit(
        TypeError,
        'an object that can be reached by two paths would be restored as two separate objects',
      );
  }
}

/** A constructor that returns its argument instead of a new object. */
const Given = function (object: object): object {
  return object;
} as unknown as new (object: object) => object;

/**
 * Marks each object of a state with the writer that visited it last, in a private field that is invisible to all other
 * code. A set of visited objects would do the same, but would take half of the time of every snapshot (measured: 300 ns
 * an object; this takes 7 ns from the second snapshot on).
 */
class Visit extends Given {
  static #last = 0;
  #visit = 0;

  static next(): number {
    return ++Visit.#last;
  }

  /** Whether this `visit` has met `object` before. */
  static isSecond(object: object, visit: number): boolean {
    // This adds the field to `object`.
    if (!(#visit in object)) new Visit(object);
    const visited = object as Visit;
    if (visited.#visit === visit) return true;
    visited.#visit = visit;
    return false;
  }
}

/** Whether an array has an item at each index, and no other properties. */
function holdsItemsOnly(array: readonly unknown[]): boolean {
  if (array.length > MAX_LISTED_ITEMS && !array.includes(undefined)) {
    // This compares the other properties first, then the items. The items are identical, so comparing them costs next
    // to nothing.
    if (isDeepStrictEqual(array, array.slice())) return true;
  }
  return Object.keys(array).length === array.length;
}

/*
 * Escapes for parts of a state that msgpack cannot represent. In strings and keys, NUL and four hexadecimal digits
 * stand for half of a surrogate pair, or for NUL itself. So no escaped string contains NUL and `z`, or NUL and `u`:
 * these stand for −0 and undefined.
 */

const TO_ESCAPE = /\p{Surrogate}|\0/gu;
const ESCAPE = /\0([0-9a-f]{4})/g;
const MINUS_ZERO = '\0z';
const UNDEFINED = '\0u';

/** Removes the escapes from a decoded state. */
function unescapeState(value: unknown): unknown {
  if (value === UNDEFINED) return undefined;
  if (value === MINUS_ZERO) return -0;
  if (typeof value === 'string') return unescapeText(value);
  if (Array.isArray(value)) return value.map(unescapeState);
  if (!isPlainObject(value)) return value;
  // Unlike an assignment, this makes an ordinary property of the key `__proto__`.
  return objectOf(Object.entries(value).map(([key, item]) => [unescapeText(key), unescapeState(item)]));
}

function escapeText(text: string): string {
  return text.replaceAll(TO_ESCAPE, (unit) => `\0${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

function unescapeText(text: string): string {
  return text.replaceAll(ESCAPE, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)));
}
