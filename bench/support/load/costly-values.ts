import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Limits } from '../../../protocol/constants.ts';
import { jsonToMsgpack } from '../../../protocol/msgpack/json-reader.ts';
import { writeArrayHeader } from '../../../protocol/msgpack/msgpack-write.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';

/** The kinds of data that cost the most for their size. */
export const SHAPES = ['many tiny values', 'numbers as keys', 'deep nesting', 'escapes'] as const;
export type Shape = (typeof SHAPES)[number];

/** The largest request, less room for names and options. */
export const MAX_BYTES = 4_000_000;

/** What a value of each shape is a list of. */
const ITEMS: Readonly<Record<Exclude<Shape, 'escapes'>, string>> = {
  'many tiny values': '{}',
  'numbers as keys': '{"404":5,"1000":1}',
  'deep nesting': '['.repeat(Limits.maxValueDepth - 1) + ']'.repeat(Limits.maxValueDepth - 1),
};

/** Returns a value of at most `bytes` as JSON, and of at most `packedBytes` as msgpack. */
export function jsonValue(shape: Shape, bytes: number, packedBytes: number = bytes): string {
  const countOf = (json: number, msgpack: number): number =>
    Math.max(0, Math.floor(Math.min((bytes - 5) / json, (packedBytes - 5) / msgpack)));
  if (shape === 'escapes') return `"${'\\n'.repeat(countOf(2, 1))}"`;
  const count = countOf(ITEMS[shape].length + 1, packed(ITEMS[shape]).length);
  return count < 1 ? '0' : jsonList(ITEMS[shape], count);
}

/** Returns a value of at most `bytes` as msgpack. As JSON, it may be six times as large. */
export function packedValue(shape: Shape, bytes: number): Uint8Array {
  if (shape === 'escapes') return encodeValue('\x01'.repeat(Math.max(0, bytes - 5)));
  const item = packed(ITEMS[shape]);
  const count = Math.floor((bytes - 5) / item.length);
  return count < 1 ? encodeValue(0) : packedList(item, count);
}

export function jsonList(item: string, count: number): string {
  return `[${`${item},`.repeat(count - 1)}${item}]`;
}

export function packedList(item: Uint8Array, count: number): Uint8Array {
  const header = new ByteWriter(5);
  writeArrayHeader(header, count);
  return Buffer.concat([header.take(), Buffer.alloc(count * item.length, item)]);
}

export function packed(json: string): Uint8Array {
  return jsonToMsgpack(Buffer.from(json), 2 * Limits.maxValueDepth).bytes;
}
