import { isBytes, isDate, isPlainObject } from '../../protocol/msgpack/encodable.ts';
import { decodeValue, encodeValue } from '../../protocol/msgpack/msgpack.ts';
import type { SchemaIssue, SchemaResult, StandardSchema } from './schema-interface.ts';
import { canCatchStrays, withoutStrayRejections } from './stray-promises.ts';
import { asValidation } from './validating.ts';
import { warnOnce } from './warn-once.ts';

/*
 * msgpack stores a small bigint as a number, and a URL or another object with `toJSON` as what that returns. Only the
 * schema knows what they were, and all that a Standard Schema can do is validate. So a stored value is validated again,
 * and gets those parts of the output that would be stored as the same bytes. Its data therefore never changes, also not
 * if the schema multiplies a price by 100.
 */

/** A schema that stops at its first issue needs a round for each. */
const MAX_ROUNDS = 100;

type Holder = Record<PropertyKey, unknown>;

/** Reading must not start their work, which may be a query of a database. */
const asynchronous = new WeakSet<StandardSchema>();
/** Those that have accepted a value at once. */
const synchronous = new WeakSet<StandardSchema>();
const examined = new WeakSet<StandardSchema>();
const jsonOnly = new WeakMap<StandardSchema, boolean>();

/** The part of Standard JSON Schema that is used here. */
interface Described {
  readonly jsonSchema?: { output(options: { target: string }): unknown };
}

/**
 * Whether a schema says that its output is plain JSON. Reads then need not run it: the first one would start the checks of an
 * asynchronous schema.
 */
function givesOnlyJson(schema: StandardSchema): boolean {
  let isJson = jsonOnly.get(schema);
  if (isJson !== undefined) return isJson;
  try {
    isJson = (schema['~standard'] as Described).jsonSchema?.output({ target: 'draft-2020-12' }) !== undefined;
  } catch {
    // As for a bigint, a class or a transformation.
    isJson = false;
  }
  jsonOnly.set(schema, isJson);
  return isJson;
}

/** Whether an array in it may have had `undefined`, which is stored as null. JSON Schema does not tell them apart. */
function hasGap(stored: unknown): boolean {
  if (!isContainer(stored)) return false;
  return (Array.isArray(stored) && stored.includes(null)) || Object.values(stored).some(hasGap);
}

/**
 * Validates a value, and learns whether the schema is asynchronous. A promise does not prove that: Zod also returns one, which
 * rejects, if a transformation throws. One such value must not cost all later ones their types.
 */
export function validate(
  schema: StandardSchema,
  value: unknown,
): SchemaResult<unknown> | Promise<SchemaResult<unknown>> {
  const result = schema['~standard'].validate(value);
  if (!isPending(result)) {
    if (!result.issues) synchronous.add(schema);
    return result;
  }
  const isPresumed = !synchronous.has(schema) && !asynchronous.has(schema);
  if (isPresumed) asynchronous.add(schema);
  result.then(
    () => asynchronous.add(schema),
    () => isPresumed && asynchronous.delete(schema),
  );
  return result;
}

/**
 * Like `validate`, for a value that is about to be sent. A schema that may be asynchronous runs `asValidation`. That is too slow for
 * the others, so one that unexpectedly returns a promise is run again.
 */
export function validateInput(schema: StandardSchema, value: unknown): ReturnType<typeof validate> {
  if (synchronous.has(schema) && !asynchronous.has(schema)) {
    const result = validate(schema, value);
    if (!isPending(result)) return result;
  }
  return asValidation(() => validate(schema, value));
}

/** Returns a stored value with the types of the schema's output. One that does not fit the schema is returned as it is. */
export function typed(schema: StandardSchema | undefined, stored: unknown): unknown {
  if (schema === undefined || stored === undefined || asynchronous.has(schema)) return stored;
  if (givesOnlyJson(schema) && !hasGap(stored)) return stored;
  // Zod first tries a schema synchronously, and drops the promise of a check that turns out not to be.
  if (!canCatchStrays() && schema['~standard'].vendor === 'zod' && !synchronous.has(schema)) return stored;
  return withoutStrayRejections(() => withTypes(schema, stored));
}

function withTypes(schema: StandardSchema, stored: unknown): unknown {
  const input = { value: mapLeaves(stored, (leaf) => leaf) };
  /** By path: how many forms of the stored value have been tried there. */
  const tried = new Map<string, number>();
  try {
    for (let round = 0; round < MAX_ROUNDS; round++) {
      const result = validate(schema, input.value);
      if (isPending(result)) break;
      if (!result.issues) return graft(stored, result.value);
      const paths = new Map(
        Array.from(result.issues, keysOf).map((keys) => [keys.map(String).join('\0'), keys]),
      );
      let hasChanged = false;
      for (const [path, keys] of paths) {
        const count = tried.get(path) ?? 0;
        const forms = formsOf(at({ value: stored }, keys));
        if (count === forms.length) continue;
        (at(input, keys.slice(0, -1)) as Holder)[keys.at(-1)!] = forms[count];
        tried.set(path, count + 1);
        hasChanged = true;
      }
      if (!hasChanged) break;
    }
  } catch {
    // A transformation need not expect its own output.
  }
  return stored;
}

/** Like `typed`, for an entry or a job. It changes the item, which must belong to the caller. */
export function withTypedValue<Item>(schema: StandardSchema, item: Item): Item {
  if (Object(item) === item && 'value' in (item as object))
    (item as Holder)['value'] = typed(schema, (item as Holder)['value']);
  return item;
}

/** Like `withTypedValue` or another function, for each item of a list. The caller's `return` reaches the list at once. */
export function eachTyped<Item>(
  items: AsyncGenerator<Item, void, undefined>,
  change: (item: Item) => unknown,
): AsyncGenerator<Item, void, undefined> {
  const next = items.next.bind(items);
  items.next = async () => {
    const step = await next();
    if (step.done !== true) change(step.value);
    return step;
  };
  return items;
}

/** Warns if readers will not get an output with its types. It looks at the first one that has any which msgpack lacks. */
export function warnOfLostTypes(
  schema: StandardSchema,
  output: unknown,
  what: string,
  isReadBack: boolean,
): void {
  if (examined.has(schema) || lossIn(output, undefined, 0) === null) return;
  let stored;
  try {
    stored = decodeValue(encodeValue(output));
  } catch {
    // The call refuses it.
    return;
  }
  examined.add(schema);
  const path = lossIn(output, isReadBack ? typed(schema, stored) : stored, 0);
  if (path === null) return;
  warnOnce(
    'CORDWOOD_SCHEMA_TYPES',
    `${['value', ...path].join('.')} of ${what} will be read as a number, text or plain ` +
      'object instead of the type that the schema declares: see docs/schemas.md',
  );
}

/** Returns the path of the first bigint or instance in `output` that is not of the same type in `read`. */
function lossIn(output: unknown, read: unknown, depth: number): string[] | null {
  if (typeof output === 'bigint') return typeof read === 'bigint' ? null : [];
  if (typeof output !== 'object' || output === null || isBytes(output) || isDate(output)) return null;
  if (!isContainer(output)) return Object(read) === read && !isContainer(read) ? null : [];
  // A value that contains itself is refused when it is encoded.
  if (depth > 64) return [];
  for (const key in output) {
    const path = lossIn(output[key], (read as Holder | null | undefined)?.[key], depth + 1);
    if (path !== null) return [key, ...path];
  }
  return null;
}

/** Returns what may have been given to a schema that refuses `stored`. */
function formsOf(stored: unknown): unknown[] {
  if (typeof stored === 'number')
    return [...(Number.isInteger(stored) ? [BigInt(stored)] : []), String(stored)];
  if (typeof stored === 'bigint') return [String(stored)];
  if (typeof stored === 'string') return URL.canParse(stored) ? [new URL(stored)] : [];
  if (stored === null) return [undefined];
  if (isDate(stored)) return [stored.toISOString(), stored.getTime()];
  // The issue of a union does not say which field is wrong.
  const widen = (leaf: unknown): unknown => (Number.isInteger(leaf) ? BigInt(leaf as number) : leaf);
  return isContainer(stored) ? [mapLeaves(stored, widen)] : [];
}

/** Changes `stored` in place. */
function graft(stored: unknown, output: unknown): unknown {
  if (isContainer(stored) && isContainer(output)) {
    for (const key of Object.keys(stored))
      if (Object.hasOwn(output, key) && key !== '__proto__')
        stored[key] =
          stored[key] === null && output[key] === undefined && Array.isArray(stored)
            ? undefined
            : graft(stored[key], output[key]);
    return stored;
  }
  const hasOwnType =
    typeof output === 'bigint' || (Object(output) === output && !isBytes(output) && !isDate(output));
  return hasOwnType && Buffer.compare(encodeValue(output), encodeValue(stored)) === 0 ? output : stored;
}

/** Returns a copy, because a schema may change its input. */
function mapLeaves(value: unknown, change: (leaf: unknown) => unknown): unknown {
  if (Array.isArray(value)) return value.map((item) => mapLeaves(item, change));
  if (!isPlainObject(value)) return change(value);
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, mapLeaves(item, change)]));
}

function keysOf({ path = [] }: SchemaIssue): PropertyKey[] {
  return ['value', ...Array.from(path, (step) => (typeof step === 'object' ? step.key : step))];
}

function at(value: unknown, keys: readonly PropertyKey[]): unknown {
  return keys.reduce(
    (inner, key) => (isContainer(inner) && Object.hasOwn(inner, key) ? inner[key] : undefined),
    value,
  );
}

function isContainer(value: unknown): value is Holder {
  return Array.isArray(value) || isPlainObject(value);
}

/** Under Jest, a promise may be of another realm. */
export function isPending<T extends SchemaResult<unknown>>(result: T | Promise<T>): result is Promise<T> {
  return typeof (result as Partial<Promise<T>>).then === 'function';
}
