import { Limits } from '../../../protocol/constants.ts';
import { bigEndian, msgpackEnd, skipValue } from '../../../protocol/msgpack/msgpack-scan.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { ReadJson } from '../../../protocol/msgpack/json-reader.ts';
import { markedEncoding } from '../../bytes/marked-text.ts';
import { readJson, toUtf8 } from '../conversions/json-thread.ts';
import { MAX_STEPS_DEPTH, shallowValue } from '../../operations/encoded-steps.ts';
import { malformed } from '../../operations/operation-request.ts';

/** Maximum length of a quotation from a request in an error. */
const MAX_SHOWN_LENGTH = 64;

/** The fields of requests are small, except for the values of a push, which stay encoded. */
const MAX_FIELD_BYTES = 64 << 10;

/** Allows for a map that contains a list of values. */
const MAX_DEPTH = Limits.maxValueDepth + 2;
/** Allows for a map that contains the steps of a transaction. */
const MAX_DEPTH_WITH_STEPS = MAX_STEPS_DEPTH + 1;

/**
 * The fields of a request's JSON body. Unknown fields are refused and not ignored. Otherwise a caller who sends
 * `{"dryrun":true}`, or a value beside `values`, would believe that the server has used it.
 */
export class JsonFields {
  readonly #fields: ReadonlyMap<string, Uint8Array>;
  readonly #depth: number;

  private constructor(fields: ReadonlyMap<string, Uint8Array>, depth: number) {
    this.#fields = fields;
    this.#depth = depth;
  }

  /**
   * @param orText whether the route also takes the value itself as text. curl sends text as form data, which is read as
   * JSON, so the error says what to do.
   * @throws CordwoodError `MALFORMED` if the body is not a JSON object, or has fields that are not `known`
   */
  static async read(
    body: Uint8Array,
    known: readonly string[],
    orText = false,
    holdsSteps = false,
  ): Promise<JsonFields> {
    const taken = (): string =>
      `this request takes {${known.map(quoted).join(', ')}}` +
      (orText ? ', or text with the header Content-Type: text/plain' : '');
    const { bytes, depth } = await parse(body, holdsSteps ? MAX_DEPTH_WITH_STEPS : MAX_DEPTH, taken);
    const [count, header] = containerOf(bytes, 0x80, 0xde);
    if (header === 0) throw malformed(`the body is not a JSON object: ${taken()}`);
    const fields = new Map<string, Uint8Array>();
    for (const [name, value] of membersOf(bytes, count, header)) {
      if (!known.includes(name)) {
        const shown = JSON.stringify(name.slice(0, MAX_SHOWN_LENGTH));
        throw malformed(
          `${shown} is not a field of this request; it takes ${known.map(quoted).join(', ') || 'none'}`,
        );
      }
      fields.set(name, value);
    }
    return new JsonFields(fields, depth);
  }

  has(name: string): boolean {
    return this.#fields.has(name);
  }

  /** Returns a field's value; undefined if the field is absent. */
  get(name: string): unknown {
    const bytes = this.#fields.get(name);
    if (bytes === undefined) return undefined;
    if (bytes.length > MAX_FIELD_BYTES) throw malformed(`${quoted(name)} is too long`);
    return decodeValue(bytes, 0, bytes.length, MAX_DEPTH_WITH_STEPS);
  }

  /** Returns the encoded value of a field, which must be present. */
  value(name: string): Uint8Array {
    this.#checkDepth(1);
    return this.#fields.get(name)!;
  }

  /** Returns the encoded list of values in a field, which must be present. */
  values(name: string): Uint8Array {
    const bytes = this.#fields.get(name)!;
    if (containerOf(bytes, 0x90, 0xdc)[1] === 0) throw malformed(`${quoted(name)} must be a list`);
    this.#checkDepth(2);
    return bytes;
  }

  /** Like `get`, for a field that holds values and so may be large. */
  structure(name: string): unknown {
    return decodeValue(this.value(name));
  }

  /** Returns the steps of a transaction, for `eachStep`. The field must be present. */
  steps(name: string): unknown {
    return shallowValue(this.#fields.get(name)!);
  }

  /** Checks the depth of the values to be stored, the deepest part of a request: its other fields are scalars. */
  #checkDepth(around: number): void {
    if (this.#depth - around > Limits.maxValueDepth)
      throw malformed(NOT_STORABLE + 'it is nested too deeply');
  }

  /** Returns what `check` makes of a field's value, which is undefined if the field is absent. */
  checked<Value>(name: string, check: Check<Value>): Value {
    return check(this.get(name), quoted(name));
  }

  text(name: string): string {
    return this.checked(name, textOf);
  }
}

/** Returns a value with its type, or throws `MALFORMED`. `what` names the value in the error, as the body calls it. */
export type Check<Value> = (value: unknown, what: string) => Value;

/** A flag that is absent is false. */
export function flagOf(value: unknown, what: string): boolean {
  if (typeof (value ?? false) === 'boolean') return value === true;
  throw malformed(`${what} must be true or false`);
}

export function integerOf(value: unknown, what: string): number {
  if (typeof value === 'number' && Number.isSafeInteger(value) && value >= 0) return value;
  throw malformed(`${what} must be a whole number of at least 0`);
}

export function textOf(value: unknown, what: string): string {
  if (typeof value === 'string') return value;
  throw malformed(`${what} must be a string`);
}

const NOT_STORABLE = 'not a value that can be stored: ';

/** Returns the encoded value of a body that is any JSON. */
export async function jsonValueOf(body: Uint8Array): Promise<Uint8Array> {
  return (await parse(body, Limits.maxValueDepth, () => 'this request takes its input as JSON')).bytes;
}

async function parse(body: Uint8Array, maxDepth: number, taken: () => string): Promise<ReadJson> {
  try {
    const encoding = markedEncoding(body) ?? 'utf-8';
    return await readJson(encoding === 'utf-8' ? body : await toUtf8(body, encoding), maxDepth);
  } catch (error) {
    const { message } = error as Error;
    throw malformed(
      error instanceof SyntaxError
        ? `the body is not JSON: ${message}; ${taken()}`
        : `${NOT_STORABLE}${message}`,
    );
  }
}

/** Yields the members of a msgpack map with string keys, without checking the value of the last one. */
function* membersOf(
  map: Uint8Array,
  count: number,
  header: number,
): Generator<[name: string, value: Uint8Array]> {
  let at = header;
  for (let i = 1; i <= count; i++) {
    const start = skipValue(map, at, map.length);
    const end = i === count ? map.length : msgpackEnd(map, start, map.length, MAX_DEPTH_WITH_STEPS);
    yield [decodeValue(map, at, start) as string, map.subarray(start, end)];
    at = end;
  }
}

/**
 * Returns the number of elements in a map or an array, and the size of its header, which is 0 if the value is neither.
 */
function containerOf(bytes: Uint8Array, short: number, long: number): [count: number, header: number] {
  const type = bytes[0]!;
  if (type >= short && type < short + 16) return [type - short, 1];
  if (type === long) return [bigEndian(bytes, 1, 2), 3];
  return type === long + 1 ? [bigEndian(bytes, 1, 4), 5] : [0, 0];
}

function quoted(name: string): string {
  return `"${name}"`;
}
