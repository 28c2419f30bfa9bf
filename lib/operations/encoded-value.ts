import { Buffer, isUtf8 } from 'node:buffer';
import { asBuffer, ByteWriter, copyBytes } from '../../protocol/byte-writer.ts';
import { msgpackToJson } from '../../protocol/msgpack/json-writer.ts';
import {
  writeArrayHeader,
  writeBinary,
  writeString,
  writeTextHeader,
} from '../../protocol/msgpack/msgpack-write.ts';
import { encodeValue } from '../../protocol/msgpack/msgpack.ts';
import { writeStrBytes } from '../bytes/msgpack-in-place.ts';
import { eachElement } from '../machine/shared/operation-codec.ts';

/*
 * Reads msgpack values directly from their bytes, without decoding them as a whole. The bytes must have passed
 * `skipValue`: they are one whole value, nested no deeper than that function allows.
 */

const header = new ByteWriter(8);

/** The outermost type of a value: text, bytes, or anything else. */
export interface Scalar {
  readonly type: 'str' | 'bin' | 'other';
  /** Content of a str or bin value; a view on the value's bytes. */
  readonly bytes: Uint8Array;
}

export function isBinary(value: Uint8Array): boolean {
  return value[0]! >= 0xc4 && value[0]! <= 0xc6;
}

/** Returns where the content of the str or bin value at `at` begins; `at` itself for any other value. */
export function contentStart(bytes: Uint8Array, at = 0): number {
  const type = bytes[at]!;
  if (type >= 0xa0 && type < 0xc0) return at + 1;
  if (type >= 0xd9 && type <= 0xdb) return at + 1 + (1 << (type - 0xd9));
  return type >= 0xc4 && type <= 0xc6 ? at + 1 + (1 << (type - 0xc4)) : at;
}

/** Decodes the value in `bytes` as far as plain text needs it. */
export function scalarOf(bytes: Uint8Array): Scalar {
  const start = contentStart(bytes);
  if (start === 0) return { type: 'other', bytes };
  return { type: isBinary(bytes) ? 'bin' : 'str', bytes: bytes.subarray(start) };
}

/** Returns the text of a str value; null for any other value. */
export function stringOf(value: Uint8Array): string | null {
  const start = contentStart(value);
  return start === 0 || isBinary(value) ? null : asBuffer(value).toString(undefined, start);
}

/**
 * Converts a value to JSON text. Values without a JSON form are converted as follows: bin is `{"$bin": base64}`, an
 * extension is `{"$ext": [type, base64]}`, a timestamp is an ISO 8601 string, NaN and the infinities are null. 64-bit
 * integers are written with all their digits, and a map key that is not a string becomes its JSON text.
 */
export function jsonOf(bytes: Uint8Array): string {
  return msgpackToJson(bytes).toString();
}

/** Returns the values in a msgpack array, as views on its bytes. */
export function arrayItems(bytes: Uint8Array): Uint8Array[] {
  const items: Uint8Array[] = [];
  eachElement(bytes, 0, bytes.length, (from, to) => items.push(bytes.subarray(from, to)));
  return items;
}

/** Returns a value for text output: strings and bytes unchanged, anything else as JSON. */
export function valueBytes(value: Uint8Array): Uint8Array {
  const { type, bytes } = scalarOf(value);
  return type === 'other' ? Buffer.from(jsonOf(value)) : bytes;
}

/** Encodes a value that was sent as a word or as raw bytes: as text if it is valid text, otherwise as bin. */
export function textValue(content: string | Uint8Array): Uint8Array {
  const isString = typeof content === 'string';
  if (!isString && !isUtf8(content)) return encodeValue(content);
  const length = isString ? Buffer.byteLength(content) : content.length;
  header.clear();
  writeTextHeader(header, length);
  // From Node's pool: above 64 bytes, an array with its own memory costs more than the rest of a request.
  const value = Buffer.allocUnsafe(header.position + length);
  copyBytes(header.buffer, 0, header.position, value, 0);
  if (isString) value.write(content, header.position, length === content.length ? 'latin1' : 'utf8');
  else value.set(content, header.position);
  return value;
}

/** Returns the encoded list of several words, each as `textValue` encodes it. */
export function textValues(words: readonly (string | Uint8Array)[]): Uint8Array {
  const out = new ByteWriter(words.reduce((sum, { length }) => sum + length + 2, 16));
  writeArrayHeader(out, words.length);
  for (const word of words) {
    if (typeof word === 'string') writeString(out, word.toWellFormed());
    else if (isUtf8(word)) writeStrBytes(out, word, 0, word.length);
    else writeBinary(out, word);
  }
  return out.buffer.subarray(0, out.position);
}

/** Returns the msgpack array of encoded values. */
export function arrayOf(values: readonly Uint8Array[]): Uint8Array {
  const out = new ByteWriter(64);
  writeArrayHeader(out, values.length);
  for (const value of values) out.bytes(value);
  return out.take();
}

export function utf8Of(bytes: Uint8Array): string {
  return asBuffer(bytes).toString();
}
