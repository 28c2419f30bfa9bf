/* The fields of requests and answers, as the tables of operations declare them (`operation.ts`). */

/**
 * What a field holds in the APIs, and so how it is written:
 *
 * | type | in `Fields` and results | as a word |
 * |---|---|---|
 * | `text` | string | the text |
 * | `integer` | number | digits |
 * | `time` | number of milliseconds | digits with a unit; in HTTP, also without |
 * | `flag` | boolean | the option alone |
 * | `value` | the stored msgpack, never decoded | text, or bytes |
 * | `values` | a msgpack array of such values | several words |
 * | `lock` | `{ name, token }` | `NAME:TOKEN` |
 * | `data` | anything, decoded | JSON |
 * | `list`, `record` | only in answers: an array, an object | |
 */
export type FieldType =
  | 'text'
  | 'integer'
  | 'time'
  | 'flag'
  | 'value'
  | 'values'
  | 'lock'
  | 'data'
  | 'list'
  | 'record';

export interface FieldDetails {
  /** Limits: of a number, of the bytes of a text or value, or of the number of values. */
  readonly min?: number | undefined;
  readonly max?: number | undefined;
  /** For `--help` and OpenAPI. */
  readonly help?: string | undefined;
  /** What the command calls it, if not by its name: `map` for `<map>`, `unique` for `--unique`. */
  readonly word?: string | undefined;
  /** Its name in HTTP requests, if that is another. */
  readonly json?: string | undefined;
  /** It narrows an operation to some items. A command that changes data needs such a field, or `--all`. */
  readonly narrows?: boolean | undefined;
  /** A delay that callers compute: a fraction is rounded up, and a negative one counts as 0. */
  readonly isRounded?: boolean | undefined;
  /** A number of milliseconds since 1970, which callers may also write in ISO 8601. */
  readonly isDate?: boolean | undefined;
  /**
   * For an optional field whose absence does harm: why null, which may be a variable that was never set, does not count as
   * leaving it out. It follows the field's name in the error.
   */
  readonly ifNull?: string | undefined;
  /** @internal It contains credentials although its name does not say so, and views of the log must hide it. */
  readonly isSecret?: boolean | undefined;
  /** @internal Unless it is nil or false, the caller also needs permission for this operation, on the request's `name`. */
  readonly needs?: string | undefined;
  /**
   * @internal If the number, or the number of values, is `above` a threshold, the caller also needs a permission that names one
   * of these operations, on the request's `name`. One that merely `includes` it is not enough. A refusal suggests the first.
   */
  readonly needsAbove?: readonly { readonly above: number; readonly anyOf: readonly string[] }[] | undefined;
  /** @internal A `data` field with a list of steps. From JSON, its `run` gets them encoded: see `encoded-steps.ts`. */
  readonly holdsSteps?: boolean | undefined;
  /**
   * @internal A `value` that is always given as JSON, and never as plain text. If it follows a name and JSON stands alone, the
   * name is left out.
   */
  readonly isJson?: boolean | undefined;
  /** The texts that it may be. */
  readonly choices?: readonly string[] | undefined;
  /** The level that added the field to the end of an operation that was there before. */
  readonly since?: number | undefined;
  /**
   * Which names a field of a request holds, for permissions. A first field called `name` need not say so, and neither
   * need the `prefix` of an operation without one. An operation is refused if a `data` field says nothing.
   *
   * - `own`: it is a name of the operation's data type
   * - `steps`: it is an array of arrays that each begin with such a name
   * - `requests`: it is an array of commands or queries
   * - `{ of }`: it is an array that begins with a name of that data type
   */
  readonly names?: 'none' | 'own' | 'steps' | 'requests' | { readonly of: string } | undefined;
  /** In an answer: nil is shown as null. (An optional field is left out then.) */
  readonly isNullable?: boolean | undefined;
  /** In a record of an answer: the text is shown as several fields, of which `adds` are those besides itself. */
  readonly split?: { readonly adds: readonly Field[]; readonly by: (text: string) => object } | undefined;
}

export interface Field extends FieldDetails {
  readonly name: string;
  readonly type: FieldType;
  readonly min: number;
  readonly max: number;
  /** On the wire, an optional field may be nil, or missing at the end. */
  readonly isOptional?: boolean | undefined;
  /** The value of an optional field that is not given. */
  readonly fallback?: number | string | boolean | undefined;
  /** The items of a list, or the fields of a record. */
  readonly of?: Shape | undefined;
}

/** The form of an answer: one field, or an array of fields. */
export type Shape = Field | readonly Field[];

export const MAX_INTEGER: number = Number.MAX_SAFE_INTEGER;

function field(type: FieldType, name: string, details: FieldDetails, min = 0): Field {
  return { name, type, ...details, min: details.min ?? min, max: details.max ?? MAX_INTEGER };
}

/** A text in UTF-8. It must not be empty unless `min` is 0. */
export function text(name: string, details: FieldDetails = {}): Field {
  return field('text', name, details, 1);
}

/** A whole number, from 0 unless `min` says otherwise. */
export function integer(name: string, details: FieldDetails = {}): Field {
  return field('integer', name, details);
}

/** A duration. The name ends in `Ms`, which its option leaves out: `ttlMs` is `--ttl`. */
export function time(name: string, details: FieldDetails = {}): Field {
  return field('time', name, details);
}

/** Returns what is sent for a field that `isRounded` or `isDate`. */
export function roundedUp(ms: number): number {
  return Math.max(0, Math.ceil(ms));
}

export function flag(name: string, details: FieldDetails = {}): Field {
  return field('flag', name, details);
}

/** What a user stores. Its name is always `value`. */
export function value(details: FieldDetails = {}): Field {
  return field('value', 'value', details);
}

/** Several such values. The name is always `values`. */
export function values(details: FieldDetails = {}): Field {
  return field('values', 'values', details);
}

/** A lock with its token; on the wire `[name, token]`. */
export function lock(name: string, details: FieldDetails = {}): Field {
  return field('lock', name, { names: { of: 'locks' }, ...details });
}

/** A structure that the operation checks itself. If it is a list, `of` describes its items for OpenAPI. */
export function data(name: string, details: FieldDetails & Pick<Field, 'of'> = {}): Field {
  return field('data', name, details);
}

/** An array of items that have the same shape. */
export function list(name: string, of: Shape): Field {
  return { ...field('list', name, {}), of };
}

/** An array of fields within an answer. Without a name, they count as fields of the answer itself. */
export function record(name: string, of: readonly Field[]): Field {
  return { ...field('record', name, {}), of };
}

export function optional(given: Field, fallback?: number | string | boolean): Field {
  return { ...given, isOptional: true, ...(fallback === undefined ? {} : { fallback }) };
}

/** The three fields of a query for a page of a list: `prefix`, `after` and `limit`. */
export function pageFields(what: string, maxBytes: number): readonly [Field, Field, Field] {
  return [
    optional(text('prefix', { min: 0, max: maxBytes, help: `list only ${what}s that begin with this` })),
    optional(text('after', { min: 0, max: maxBytes, help: `list only ${what}s after this one` })),
    optional(integer('limit', { help: `list at most this many ${what}s` })),
  ];
}

export function isOneField(shape: Shape): shape is Field {
  return !Array.isArray(shape);
}

/** Returns the fields that a result of this shape has. */
export function fieldsOf(shape: Shape | undefined): readonly Field[] {
  return [shape ?? []]
    .flat()
    .flatMap((one) => (one.name === '' ? fieldsOf(one.of) : [one, ...(one.split?.adds ?? [])]));
}

/** What a field is called among words: `ifRevision` is `if-revision`, and `ttlMs` is `ttl`. */
export function wordOf({ name, word }: Field): string {
  return word ?? name.replace(/Ms$/, '').replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}
