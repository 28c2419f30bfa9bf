import type { ByteWriter } from '../../protocol/byte-writer.ts';
import { Limits } from '../../protocol/constants.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { Encoded } from '../../protocol/msgpack/encoded.ts';
import { isContainer } from '../../protocol/msgpack/msgpack-scan.ts';
import { decodeValue } from '../../protocol/msgpack/msgpack.ts';
import type { Field } from '../../protocol/operations/fields.ts';
import { arrayLength, headerBytes, mapLength, msgpackEnd, strLength } from '../bytes/msgpack-in-place.ts';
import { AS_OBJECTS, type ValueCodec } from '../machine/shared/operation-codec.ts';

/*
 * The conditions or changes of a transaction that came as JSON. The values in them stay bytes, and each step is decoded
 * only when the one before it has been accepted: as objects, a request could take a hundred times its size.
 */

/** A list of steps, a step, and a list of values surround a value. */
export const MAX_STEPS_DEPTH: number = Limits.maxValueDepth + 3;
/** No operation has this many fields, so a step is refused without looking at the rest. */
const MAX_MEMBERS = 128;
/** Limit for an array or map that is neither a value nor `data`, such as a lock. */
const MAX_MEMBER_BYTES = 4096;

/** Decodes a scalar, and leaves an array or a map as it is. */
export function shallowValue(bytes: Uint8Array, start = 0, end: number = bytes.length): unknown {
  return isContainer(bytes[start]!) ? new Encoded(bytes, start, end) : decodeValue(bytes, start, end);
}

/** Returns the length of a list, whether it is encoded or not; −1 for anything else. */
export function lengthOf(list: unknown): number {
  if (list instanceof Encoded) return arrayLength(list.bytes, list.start, list.end);
  return Array.isArray(list) ? list.length : -1;
}

/**
 * Yields the steps of a list for which `lengthOf` is not negative. The members of an encoded step are `shallowValue`s, and
 * null stands for an encoded step that is not a map.
 *
 * @throws CordwoodError `MALFORMED`
 */
export function* eachStep(list: unknown): Generator<unknown, void, undefined> {
  if (!(list instanceof Encoded)) return yield* list as unknown[];
  const { bytes, start, end } = list;
  for (let at = start + headerBytes(bytes[start]!); at < end;) {
    const members = mapLength(bytes, at, end);
    const step: Record<string, unknown> = Object.create(null) as Record<string, unknown>;
    at += headerBytes(bytes[at]!);
    for (let i = Math.min(members, MAX_MEMBERS); i > 0; i--) {
      const valueAt = msgpackEnd(bytes, at, end, 0);
      const name = decodeValue(bytes, at, valueAt) as string;
      at = msgpackEnd(bytes, valueAt, end, Limits.maxValueDepth + (name === 'values' ? 1 : 0));
      if (at < 0)
        throw new CordwoodError('MALFORMED', 'not a value that can be stored: it is nested too deeply');
      step[name] = shallowValue(bytes, valueAt, at);
    }
    yield members < 0 ? null : step;
    if (members < 0 || members > MAX_MEMBERS)
      throw new CordwoodError('MALFORMED', 'a step must be an object with the fields of its operation');
  }
}

/** Returns the items of a list of texts, whether it is encoded or not; null for anything else. */
export function textsOf(list: unknown): string[] | null {
  if (lengthOf(list) < 0) return null;
  if (!(list instanceof Encoded))
    return (list as unknown[]).every((item) => typeof item === 'string') ? (list as string[]) : null;
  const { bytes, start, end } = list;
  for (let at = start + headerBytes(bytes[start]!); at < end; at = msgpackEnd(bytes, at, end, 0))
    if (strLength(bytes, at, end) < 0) return null;
  return decodeValue(bytes, start, end) as string[];
}

/**
 * Returns the content of a field, given the member of a step. Only values stay encoded.
 *
 * @throws CordwoodError `MALFORMED`
 */
export function contentOfMember({ type, name, json }: Field, member: unknown): unknown {
  if (!(member instanceof Encoded) || type === 'value' || type === 'values') return member;
  if (type !== 'data' && member.end - member.start > MAX_MEMBER_BYTES)
    throw new CordwoodError('MALFORMED', `"${json ?? name}" is too long`);
  return decodeValue(member.bytes, member.start, member.end);
}

function orEncoded(write: ValueCodec['write']): ValueCodec['write'] {
  return (out: ByteWriter, value) => {
    if (value instanceof Encoded) out.bytes(value.bytes, value.start, value.end);
    else write(out, value);
  };
}

/** Writes the values of steps. An encoded value has the same bytes as its decoded form would get. */
export const AS_GIVEN: ValueCodec = {
  ...AS_OBJECTS,
  write: orEncoded((out, value) => AS_OBJECTS.write(out, value)),
  writeAll: orEncoded((out, values) => AS_OBJECTS.writeAll(out, values)),
};
