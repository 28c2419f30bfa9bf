import { ExtData } from '@msgpack/msgpack';
import type { ByteWriter } from '../byte-writer.ts';
import { faultOfInstance, isBytes, isDate, isPlainObject, timeOf } from './encodable.ts';
import {
  makeRoom,
  MAP,
  MEDIUM_COUNT,
  SHORT_COUNT,
  writeArrayHeader,
  writeBigint,
  writeBinary,
  writeExtension,
  writeMapHeader,
  writeNumber,
  writeString,
  writeTime,
} from './msgpack-write.ts';

/**
 * Writes a program's values as msgpack in one pass. Each kind of value is either written so that it comes back
 * unchanged, or refused.
 *
 * Subclasses only change what is refused: `AnswerWriter` for answers to queries, `SavedWriter` and `StateWriter` for the
 * states of machines. They cannot be one, because programs rely on what each of them accepts: a state may hold
 * `undefined` but no instance of a class, and a value the other way round.
 */
export class ValueWriter {
  readonly #maxDepth: number;
  #isPolluted = false;

  /** `maxDepth`: how deeply arrays and maps may be nested. */
  constructor(maxDepth: number) {
    this.#maxDepth = maxDepth;
  }

  /**
   * Appends `value`. If it throws, nothing was written.
   *
   * @throws TypeError or RangeError for values that have no encoding; the message says where in `value` they are
   */
  write(out: ByteWriter, value: unknown): void {
    const start = out.position;
    if (typeof value === 'object') this.#isPolluted = isPolluted();
    try {
      this.value(out, value, 0);
    } catch (error) {
      out.position = start;
      throw Misfit.forCaller(error);
    }
  }

  /** `depth`: number of arrays and maps around the value. */
  protected value(out: ByteWriter, value: unknown, depth: number): void {
    // For a `switch`, V8 would call a function to get the name of the type.
    if (typeof value === 'string') this.text(out, value);
    else if (typeof value === 'number') this.number(out, value);
    else if (value === null) out.u8(0xc0);
    else if (typeof value === 'object') this.object(out, value, depth);
    else if (typeof value === 'boolean') out.u8(value ? 0xc3 : 0xc2);
    else if (value === undefined) this.nothing(out);
    else if (typeof value === 'bigint') this.bigint(out, value);
    else
      throw new Misfit(
        TypeError,
        `a ${typeof value === 'symbol' ? 'Symbol' : 'Function'} is not a msgpack value`,
      );
  }

  /** Writes a string or a key. */
  protected text(out: ByteWriter, text: string): void {
    if (!writeString(out, text)) throw new Misfit(RangeError, 'a string has half a surrogate pair');
  }

  protected number(out: ByteWriter, value: number): void {
    writeNumber(out, value);
  }

  protected bigint(out: ByteWriter, value: bigint): void {
    if (!writeBigint(out, value)) throw new Misfit(RangeError, `${value} does not fit in 64 bits`);
  }

  /** Writes an undefined that is the whole value or an item of an array. */
  protected nothing(out: ByteWriter): void {
    out.u8(0xc0);
  }

  /** Whether properties that are undefined are written. */
  protected get keepsUndefined(): boolean {
    return false;
  }

  /** Checks an object before it is written, so that subclasses can refuse more. `prototype` is null if it has none. */
  protected check(_object: object, _prototype: object | null): void {}

  protected object(out: ByteWriter, object: object, depth: number): void {
    const prototype = Object.getPrototypeOf(object) as object | null;
    this.check(object, prototype);
    if (prototype !== Object.prototype && prototype !== Array.prototype && this.#special(out, object)) return;
    if (depth >= this.#maxDepth) {
      const fault = `a value nests deeper than ${this.#maxDepth} arrays and maps, or one of them contains itself`;
      throw new Misfit(RangeError, fault);
    }
    if (Array.isArray(object)) this.#array(out, object, depth + 1);
    else {
      const mayInherit = prototype !== Object.prototype || this.#isPolluted;
      this.#map(out, object as Record<string, unknown>, depth + 1, mayInherit);
    }
  }

  /** Writes objects that have a msgpack form of their own. Returns false if `object` must be written as a map. */
  #special(out: ByteWriter, object: object): boolean {
    if (isBytes(object)) writeBinary(out, object);
    else if (isDate(object)) {
      const timeMs = timeOf(object);
      if (Number.isNaN(timeMs))
        throw new Misfit(TypeError, 'an invalid Date is not a msgpack value: use null');
      writeTime(out, timeMs);
    } else if (isExtension(object)) {
      const { type, data } = object;
      writeExtension(out, type, typeof data === 'function' ? data(out.position) : data);
    } else {
      const fault = Array.isArray(object) || isPlainObject(object) ? null : faultOfInstance(object);
      if (fault !== null) throw new Misfit(TypeError, fault);
      return false;
    }
    return true;
  }

  #array(out: ByteWriter, array: readonly unknown[], depth: number): void {
    const { length } = array;
    writeArrayHeader(out, length);
    let i = 0;
    try {
      for (; i < length; i++) this.value(out, array[i], depth);
    } catch (error) {
      throw Misfit.under(i, error);
    }
  }

  /**
   * Writes an object as a map. Its properties are counted while they are written, because listing them first would cost
   * as much again. If there turn out to be too many for the short header, room is made for a longer one.
   */
  #map(out: ByteWriter, object: Readonly<Record<string, unknown>>, depth: number, mayInherit: boolean): void {
    const start = out.position;
    out.u8(MAP);
    let count = 0;
    let key = '';
    try {
      for (key in object) {
        if (mayInherit && !Object.hasOwn(object, key)) continue;
        const value = object[key];
        if (value === undefined && !this.keepsUndefined) continue;
        count++;
        if (count === SHORT_COUNT || count === MEDIUM_COUNT) makeRoom(out, start + 1, 2);
        this.text(out, key);
        this.value(out, value, depth);
      }
    } catch (error) {
      throw Misfit.under(key, error);
    }
    const end = out.position;
    out.position = start;
    writeMapHeader(out, count);
    out.position = end;
  }
}

/**
 * Obeys `toJSON`, as `JSON.stringify` does. A class uses it to hide fields, such as the hash of a password, and its other
 * properties would reach whoever reads the value. Bytes and dates have forms of their own.
 */
export class JsonAwareWriter extends ValueWriter {
  protected override object(out: ByteWriter, object: object, depth: number): void {
    const { toJSON } = object as { readonly toJSON?: unknown };
    const isPlain = typeof toJSON !== 'function' || isBytes(object) || isDate(object);
    const shown: unknown = isPlain ? object : toJSON.call(object, '');
    if (typeof shown === 'object' && shown !== null) super.object(out, shown, depth);
    else this.value(out, shown, depth);
  }
}

/** Whether a program has added properties to the prototype of all objects that a loop over any object includes. */
function isPolluted(): boolean {
  for (const _ in Object.prototype) return true;
  return false;
}

/** How many of the outermost and innermost keys of a path are shown in a message. */
const SHOWN_KEYS = 6;
const MAX_KEY_LENGTH = 40;
/** Keys that can be written after a dot without quotes. */
const NAME = /^[\p{ID_Start}$_][\p{ID_Continue}$]*$/u;

/**
 * Thrown for a value that has no encoding. On its way out it collects the keys that lead to the value, so an encoder
 * need not keep track of its position.
 */
export class Misfit extends Error {
  readonly #Type: ErrorConstructor;
  readonly #keys: (string | number)[] = [];

  /** `Type`: class of the error that the caller gets. */
  constructor(Type: ErrorConstructor, message: string) {
    super(message);
    this.#Type = Type;
  }

  /** Adds `key` to an error that was thrown while the value of `key` was being written; returns the error. */
  static under(key: string | number, error: unknown): unknown {
    if (error instanceof Misfit) error.#keys.push(key);
    return error;
  }

  /** Returns the error for the caller, with the position in its message. Other errors are returned unchanged. */
  static forCaller(error: unknown): unknown {
    if (!(error instanceof Misfit)) return error;
    const keys = error.#keys.reverse();
    return new error.#Type(keys.length === 0 ? error.message : `at ${pathOf(keys)}: ${error.message}`);
  }
}

/** Returns the path as text, such as `orders[3].price`. */
function pathOf(keys: readonly (string | number)[]): string {
  const steps = keys.map((key) => {
    if (typeof key === 'number') return `[${key}]`;
    if (key.length <= MAX_KEY_LENGTH && NAME.test(key)) return `.${key}`;
    return `[${JSON.stringify(key.length > MAX_KEY_LENGTH ? `${key.slice(0, MAX_KEY_LENGTH)}…` : key)}]`;
  });
  const path =
    steps.length <= 2 * SHOWN_KEYS
      ? steps.join('')
      : `${steps.slice(0, SHOWN_KEYS).join('')}…${steps.slice(-SHOWN_KEYS).join('')}`;
  return path.replace(/^\./, '');
}

/** Also accepts the `ExtData` of another copy of the library, which would otherwise be stored silently as a map. */
function isExtension(object: object): object is ExtData {
  if (object instanceof ExtData) return true;
  if ((object.constructor as { name?: unknown } | undefined)?.name !== 'ExtData' || isPlainObject(object))
    return false;
  const { type, data } = object as ExtData;
  return (
    Object.keys(object).length === 2 &&
    Number.isInteger(type) &&
    (isBytes(data) || typeof data === 'function')
  );
}
