import { copyOf } from '../../protocol/byte-writer.ts';
import { isBytes, isDate, isPlainObject, timeOf } from '../../protocol/msgpack/encodable.ts';
import { decodeValue, encodeValue } from '../../protocol/msgpack/msgpack.ts';

/*
 * A caller may modify an argument as soon as the call has returned its promise. Most calls encode their arguments before
 * that. Those that encode later, or again for a retry, keep a copy instead.
 */

/** Returns a private value that is encoded as `value` would be now. */
export function captureValue(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  try {
    return decodeValue(encodeValue(value));
  } catch {
    // The caller reports the error when it encodes the value.
    return value;
  }
}

/**
 * Copies a value that a schema has yet to validate, and so must keep its types. Instances of classes cannot be copied, and
 * remain shared.
 */
export function copyPlainData<Value>(value: Value, copies: Map<unknown, unknown> = new Map()): Value {
  if (isBytes(value)) return withPrototypeOf(value, copyOf(value));
  if (isDate(value)) return withPrototypeOf(value, Object.assign(new Date(timeOf(value)), value));
  if (!Array.isArray(value) && !isPlainObject(value)) return value;
  if (!copies.has(value)) {
    const copy = (Array.isArray(value) ? value.slice() : { ...value }) as Record<string, unknown>;
    copies.set(value, withPrototypeOf(value, copy));
    for (const key of Object.keys(copy)) copy[key] = copyPlainData(copy[key], copies);
  }
  return copies.get(value) as Value;
}

/** Whether `copyPlainData` would copy a buffer. */
export function containsBytes(value: unknown): boolean {
  const reached = new Set([value]);
  for (const each of reached) {
    if (isBytes(each)) return true;
    if (Array.isArray(each) || isPlainObject(each))
      for (const inner of Object.values(each)) reached.add(inner);
  }
  return false;
}

function withPrototypeOf<Value>(original: Value, copy: object): Value {
  return Object.setPrototypeOf(copy, Object.getPrototypeOf(original) as object | null) as Value;
}
