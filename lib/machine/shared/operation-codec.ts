import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { type Field, isOneField, type Shape } from '../../../protocol/operations/fields.ts';
import type { Datum, Fields, Operation } from '../../../protocol/operations/operation.ts';
import { MAX_RESPONSE_DEPTH, msgpackEnd } from '../../../protocol/msgpack/msgpack-scan.ts';
import { writeValue } from '../../../protocol/msgpack/msgpack.ts';
import {
  arrayLength,
  headerBytes,
  writeArrayHeader,
  writeNil,
  writeUint,
  writeWideArrayHeader,
} from '../../bytes/msgpack-in-place.ts';
import { decodeOrKeep } from './answer-value.ts';

/* Writes the request of any operation, and reads its answer, as its table says. */

/** What becomes of the values that users store. Programs want objects; servers pass the bytes on unread. */
export interface ValueCodec {
  write(out: ByteWriter, value: unknown): void;
  writeAll(out: ByteWriter, values: unknown): void;
  read(bytes: Uint8Array, start: number, end: number): unknown;
}

export const AS_OBJECTS: ValueCodec = {
  write: writeValue,
  writeAll(out, values) {
    writeArrayHeader(out, (values as unknown[]).length);
    for (const value of values as unknown[]) writeValue(out, value);
  },
  read: decodeOrKeep,
};

/** Passes values through as msgpack. The values that it reads are views of the answer's bytes. */
export const AS_BYTES: ValueCodec = {
  write: (out, value) => void out.bytes(value as Uint8Array),
  writeAll(out, values) {
    // Always the longest header: a request that is repeated with its key is recognised by its bytes, whoever wrote them.
    const array = values as Uint8Array;
    writeWideArrayHeader(out, arrayLength(array, 0, array.length));
    out.bytes(array.subarray(headerBytes(array[0]!)));
  },
  // V8 keeps a small array on its heap, and must first move it out to make a view on it.
  read: (bytes, start, end) => (end - start === bytes.length ? bytes : bytes.subarray(start, end)),
};

/** Thrown for a name, key or other text that is no string. */
export class NotText extends TypeError {}

/**
 * Writes `[op, …]`. Optional fields at the end are left out, because their level may not be in force.
 *
 * @throws TypeError if a text is none
 */
export function writeRequest(
  out: ByteWriter,
  { op, sends }: Operation,
  fields: Fields,
  codec: ValueCodec,
): void {
  let count = sends.length;
  while (
    count > 0 &&
    sends[count - 1]!.isOptional === true &&
    contentOf(sends[count - 1]!, fields) === undefined
  )
    count--;
  writeArrayHeader(out, 1 + count);
  if (op! < 0x80) out.u8(op!);
  else writeUint(out, op!);
  for (let i = 0; i < count; i++) {
    const { name, type, isOptional, help } = sends[i]!;
    const one = contentOf(sends[i]!, fields);
    if (one === undefined && isOptional === true) writeNil(out);
    else if (type === 'value') codec.write(out, one);
    else if (type === 'values') codec.writeAll(out, one);
    else if (type === 'lock') writeLock(out, one);
    else if (type === 'text' && typeof one !== 'string' && isOptional !== true)
      throw new NotText(`the ${help?.startsWith('name of') === true ? help : name} must be a string`);
    else writeValue(out, one);
  }
}

function contentOf({ name, fallback }: Field, fields: Fields): unknown {
  const given = fields[name];
  return given === undefined ? fallback : given;
}

export function writeLock(out: ByteWriter, lock: unknown): void {
  // The caller may be plain JavaScript, and null has no fields.
  const { name, token } = Object(lock) as { readonly name?: unknown; readonly token?: unknown };
  if (typeof name !== 'string' || typeof token !== 'number')
    throw new TypeError('ifLock must have the name of a lock and a token');
  writeValue(out, [name, token]);
}

/**
 * Reads an answer: an object for an array of fields, otherwise the one field's content.
 *
 * @throws CordwoodError `PROTOCOL_ERROR` if the answer has another shape
 */
export function readAnswer(
  shape: Shape,
  bytes: Uint8Array,
  start: number,
  end: number,
  codec: ValueCodec,
): unknown {
  if (!isOneField(shape)) return readRecord(shape, bytes, start, end, codec);
  const { type, of } = shape;
  if (type === 'value' || type === 'values') return codec.read(bytes, start, end);
  if (type === 'record') return readAnswer(of!, bytes, start, end, codec);
  if (type === 'list') {
    const items: unknown[] = [];
    eachElement(bytes, start, end, (from, to) => items.push(readAnswer(of!, bytes, from, to, codec)));
    return items;
  }
  const content = decodeOrKeep(bytes, start, end);
  const expected = type === 'text' ? 'string' : type === 'flag' ? 'boolean' : 'number';
  if (type === 'data' || typeof content === expected) return content;
  if (content === null && (shape.isOptional === true || shape.isNullable === true)) return null;
  throw unexpected(`its ${shape.name} is not a ${expected}`);
}

/** Returns what `readAnswer` has read as a record, also if it is only one field, or nothing. */
export function asRecord({ answers }: Operation, content: unknown): Record<string, Datum | undefined> {
  const record = answers !== undefined && isOneField(answers) ? { [answers.name]: content } : (content ?? {});
  return record as Record<string, Datum>;
}

function readRecord(
  fields: readonly Field[],
  bytes: Uint8Array,
  start: number,
  end: number,
  codec: ValueCodec,
): object {
  const record: Record<string, unknown> = {};
  let i = 0;
  eachElement(bytes, start, end, (from, to) => {
    // A later version may answer with more.
    const field = fields[i++];
    if (field === undefined) return;
    const content = readAnswer(field, bytes, from, to, codec);
    if (field.name === '') Object.assign(record, content);
    else if (field.split !== undefined && content !== null)
      Object.assign(record, field.split.by(content as string));
    else if (content !== null || field.isOptional !== true || field.type === 'value')
      record[field.name] = content;
  });
  const missing = fields[i];
  if (missing !== undefined && missing.isOptional !== true) throw unexpected(`it has no ${missing.name}`);
  return record;
}

/** Calls `visit` with the range of each element of the array that fills `bytes[start, end)`. */
export function eachElement(
  bytes: Uint8Array,
  start: number,
  end: number,
  visit: (from: number, to: number) => void,
): void {
  const count = arrayLength(bytes, start, end);
  if (count < 0) throw unexpected('it is not an array');
  for (let i = 1, at = start + headerBytes(bytes[start]!); i <= count; i++) {
    // The last element is often a large value, and need not be walked through.
    const next = i === count ? end : msgpackEnd(bytes, at, end, MAX_RESPONSE_DEPTH);
    if (next <= at) throw unexpected('it is truncated');
    visit(at, next);
    at = next;
  }
}

function unexpected(why: string): CordwoodError {
  return new CordwoodError(
    'PROTOCOL_ERROR',
    `the response does not have the format that the request expects: ${why}`,
  );
}
