import { ByteWriter, copyOf } from '../byte-writer.ts';
import { Limits } from '../constants.ts';
import { isBytes, isWellFormed } from './encodable.ts';
import { CordwoodError } from '../errors.ts';
import { shrinkWriter, takeBuffer } from '../spare-buffers.ts';
import { decodeValue } from './msgpack-decode.ts';
import { writeBinary, writeString } from './msgpack-write.ts';
import { JsonAwareWriter } from './value-writer.ts';

export { decodeValue, isWellFormed };

/*
 * Two uses of msgpack: users' values, which must come back exactly as they were, and small maps of fields in handshakes
 * and status.
 */

const values = new JsonAwareWriter(Limits.maxValueDepth);

/** Above this size the buffer for single values is released, so that a large value does not occupy memory forever. */
const KEPT_BYTES = 1 << 20;
const FIRST_BYTES = 4096;
/** Null while a value is being written to it, because a getter in that value may encode another one. */
let scratch: ByteWriter | null = null;

/**
 * Appends a value in its canonical encoding (PROTOCOL.md, "Values"): every integer in its shortest form, whether
 * `bigint` or `number`, and other numbers as 64-bit floats. `undefined` becomes nil; properties that are undefined are
 * omitted. An object with `toJSON` is written as what that returns, other class instances as maps of their properties.
 *
 * @throws TypeError for values that have no encoding (functions, symbols, Map, Set, typed arrays other than Uint8Array)
 * or would lose data (errors, instances with private fields, RegExp, URL); RangeError for a bigint outside −2^63 … 2^64
 * − 1, half a surrogate pair, or nesting deeper than `Limits.maxValueDepth`. The message names the place in the value.
 */
export function writeValue(out: ByteWriter, value: unknown): void {
  // Most values are strings or bytes: the steps that `values` takes for all others cost some 10 % of a push.
  if (typeof value === 'string' && writeString(out, value)) return;
  if (value instanceof Uint8Array && isBytes(value)) writeBinary(out, value);
  else values.write(out, value);
}

/** Same as `writeValue`, but returns the bytes; the caller owns them. */
export function encodeValue(value: unknown): Uint8Array {
  const out = scratch ?? new ByteWriter(FIRST_BYTES, takeBuffer);
  scratch = null;
  try {
    values.write(out, value);
    return copyOf(out.buffer, 0, out.position);
  } finally {
    out.clear();
    if (out.buffer.length > KEPT_BYTES) shrinkWriter(out, FIRST_BYTES);
    scratch = out;
  }
}

/** Decodes the map in exactly `bytes[start, end)`, of at most `maxBytes`; `what` begins the error message. */
export function decodeFields(
  bytes: Uint8Array,
  start: number,
  end: number,
  what: string,
  maxBytes: number = MAX_FIELDS_BYTES,
): DecodedMap {
  if (end - start > maxBytes) throw new CordwoodError('TOO_LARGE', `${what}: ${end - start} bytes`);
  let value: unknown;
  try {
    value = decodeValue(bytes, start, end);
  } catch (cause) {
    throw new CordwoodError('PROTOCOL_ERROR', `${what}: ${(cause as Error).message}`, { cause });
  }
  if (!isMap(value)) throw new CordwoodError('PROTOCOL_ERROR', `${what}: not a map`);
  return new DecodedMap(value, what);
}

function isMap(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype;
}

/** Limit for a map of fields: the status of a large cluster is far smaller. */
const MAX_FIELDS_BYTES: number = 1 << 20;

/** Typed access to a decoded map. Unless `only` is called, unknown fields are ignored: a newer peer may send more. */
export class DecodedMap {
  readonly #map: Readonly<Record<string, unknown>>;
  readonly #what: string;

  constructor(map: Readonly<Record<string, unknown>>, what: string) {
    this.#map = map;
    this.#what = what;
  }

  has(name: string): boolean {
    return this.get(name) !== undefined && this.get(name) !== null;
  }

  get(name: string): unknown {
    return Object.hasOwn(this.#map, name) ? this.#map[name] : undefined;
  }

  /** Returns a field that must be a non-negative safe integer. */
  integer(name: string, max: number = Number.MAX_SAFE_INTEGER): number {
    const value = this.get(name);
    if (typeof value !== 'number' || !Number.isSafeInteger(value) || value < 0 || value > max)
      throw this.#bad(name);
    return value;
  }

  /** Returns a boolean field; false if it is absent. */
  flag(name: string): boolean {
    const value = this.get(name) ?? false;
    if (typeof value !== 'boolean') throw this.#bad(name);
    return value;
  }

  /** Refuses fields that are not `known`. Use it for requests in which ignoring a field would do harm. */
  only(known: readonly string[]): void {
    const other = Object.keys(this.#map).find((name) => !known.includes(name));
    if (other === undefined) return;
    throw new CordwoodError(
      'PROTOCOL_ERROR',
      `${this.#what}: unknown field ${JSON.stringify(other.slice(0, 64))}`,
    );
  }

  /** Returns a string of at most `maxLength` UTF-16 units that can be encoded again, for example in an error. */
  string(name: string, maxLength = 1024): string {
    const value = this.get(name);
    if (!isWellFormed(value) || value.length > maxLength) throw this.#bad(name);
    return value;
  }

  strings(name: string, maxCount = 64): string[] {
    const value = this.get(name);
    if (!Array.isArray(value) || value.length > maxCount || !value.every(isWellFormed)) {
      throw this.#bad(name);
    }
    return value;
  }

  /** Returns a list of maps. */
  list(name: string, maxCount: number): DecodedMap[] {
    const value = this.get(name);
    if (!Array.isArray(value) || value.length > maxCount) throw this.#bad(name);
    return (value as unknown[]).map((each) => {
      if (!isMap(each)) throw this.#bad(name);
      return new DecodedMap(each, `${this.#what}.${name}`);
    });
  }

  /** Returns a map inside the map; null if it is nil or absent. */
  fields(name: string): DecodedMap | null {
    if (!this.has(name)) return null;
    const value = this.get(name);
    if (!isMap(value)) throw this.#bad(name);
    return new DecodedMap(value, `${this.#what}.${name}`);
  }

  #bad(name: string): CordwoodError {
    return new CordwoodError('PROTOCOL_ERROR', `${this.#what}: field "${name}" is missing or wrong`);
  }
}
