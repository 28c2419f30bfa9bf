import { CordwoodError } from '../errors.ts';
import { countValues, isContainer, skipValue } from '../msgpack/msgpack-scan.ts';
import { DecodedMap, decodeValue } from '../msgpack/msgpack.ts';

/*
 * Bounds the cost of the requests whose body is a map of fields. A node reads some of them before it knows the client's
 * permissions, and a decoded value can take a hundred times the memory of its bytes.
 */

/** The longest token and namespace have 768 bytes each. */
export const MAX_LOGIN_BYTES: number = 8 << 10;
/** The largest request, a change of all 63 members, has less than a quarter as many keys and values. */
export const MAX_FIELD_VALUES = 4096;

/** Says why the map of fields in `bytes[start, end)` is too expensive to decode; null if it is not. */
export function excessOfFields(bytes: Uint8Array, start: number, end: number): string | null {
  return end - start > MAX_FIELD_VALUES && countValues(bytes, start, end, MAX_FIELD_VALUES) > MAX_FIELD_VALUES
    ? `the body has more than ${MAX_FIELD_VALUES} keys and values`
    : null;
}

/**
 * Like `decodeFields`, but decodes only the fields `names`, none of which may be an array or a map.
 *
 * @throws CordwoodError `PROTOCOL_ERROR`
 */
export function decodeKnownFields(
  bytes: Uint8Array,
  start: number,
  end: number,
  what: string,
  names: readonly string[],
): DecodedMap {
  const fail = (problem: string): never => {
    throw new CordwoodError('PROTOCOL_ERROR', `${what}: ${problem}`);
  };
  const excess = excessOfFields(bytes, start, end);
  if (excess !== null) fail(excess);
  if (skipValue(bytes, start, end) !== end) fail('not one whole msgpack value');
  const type = bytes[start]!;
  if ((type & 0xf0) !== 0x80 && type !== 0xde && type !== 0xdf) fail('not a map');
  const fields: Record<string, unknown> = {};
  for (let at = start + (type < 0x90 ? 1 : type === 0xde ? 3 : 5), next; at < end; at = next) {
    const valueAt = skipValue(bytes, at, end);
    next = skipValue(bytes, valueAt, end);
    const name = isContainer(bytes[at]!) ? null : decodeValue(bytes, at, valueAt);
    if (typeof name !== 'string' || !names.includes(name)) continue;
    if (isContainer(bytes[valueAt]!)) fail(`field "${name}" is missing or wrong`);
    fields[name] = decodeValue(bytes, valueAt, next);
  }
  return new DecodedMap(fields, what);
}
