import { types } from 'node:util';
import { CordwoodError, type ErrorCode } from '../../../protocol/errors.ts';

/** What stays in its thread, and is stood in for in the other. */
export type Lent = AbortSignal | ((...args: never[]) => unknown);

/** Marks what a structured clone would refuse or change: it drops the `code` of an error, and the class of a `Buffer`. */
const MARK = '\0cordwood';

type Marked =
  | { readonly [MARK]: 'function' | 'signal'; readonly id: number }
  | { readonly [MARK]: 'buffer'; readonly bytes: Uint8Array }
  | { readonly [MARK]: 'error'; readonly isOurs: boolean; readonly fields: Record<string, unknown> };

export function isSignal(value: object): value is AbortSignal {
  return 'aborted' in value && 'addEventListener' in value;
}

/** Returns `value` in a form that can be posted to another thread. `lend` gives a number to what cannot leave. */
export function pack(value: unknown, lend: (lent: Lent) => number, parents: readonly object[] = []): unknown {
  if (typeof value === 'symbol') return String(value);
  if (typeof value === 'function') return { [MARK]: 'function', id: lend(value as Lent) } satisfies Marked;
  if (typeof value !== 'object' || value === null) return value;
  if (parents.includes(value)) return '[Circular]';
  // A small `Buffer` is part of a pool, all of which would be copied.
  if (Buffer.isBuffer(value)) return { [MARK]: 'buffer', bytes: new Uint8Array(value) } satisfies Marked;
  if (ArrayBuffer.isView(value) || types.isDate(value)) return value;
  if (isSignal(value)) return { [MARK]: 'signal', id: lend(value) } satisfies Marked;
  const path = [...parents, value];
  const inner = (item: unknown): unknown => pack(item, lend, path);
  if (Array.isArray(value)) return value.map(inner);
  if (!Error.isError(value) && !(value instanceof Error)) return mapValues(value, inner);
  const { name, message, stack, cause } = value;
  const all = Object.assign({ name, message, stack }, value, cause === undefined ? {} : { cause });
  return { [MARK]: 'error', isOurs: CordwoodError.is(value), fields: mapValues(all, inner) } satisfies Marked;
}

/** Undoes `pack`. `borrow` returns the stand-in for what was lent. */
export function unpack(value: unknown, borrow: (kind: 'function' | 'signal', id: number) => Lent): unknown {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value) || types.isDate(value))
    return value;
  const inner = (item: unknown): unknown => unpack(item, borrow);
  if (Array.isArray(value)) return value.map(inner);
  if (!(MARK in value)) return mapValues(value, inner);
  const marked = value as Marked;
  switch (marked[MARK]) {
    case 'buffer':
      return Buffer.from(marked.bytes.buffer);
    case 'error':
      return errorFrom(marked.isOurs, mapValues(marked.fields, inner));
    default:
      return borrow(marked[MARK], marked.id);
  }
}

function errorFrom(
  isOurs: boolean,
  { name, message, stack, cause, ...rest }: Record<string, unknown>,
): Error {
  const options = cause === undefined ? {} : { cause };
  const Class = [TypeError, RangeError].find((known) => known.name === name) ?? Error;
  const error = isOurs
    ? new CordwoodError(rest['code'] as ErrorCode, String(message), options)
    : new Class(String(message), options);
  Object.assign(error, { stack }, error.name === name ? {} : { name }, rest);
  return error;
}

function mapValues(object: object, change: (value: unknown) => unknown): Record<string, unknown> {
  return Object.fromEntries(Object.entries(object).map(([key, value]) => [key, change(value)]));
}
