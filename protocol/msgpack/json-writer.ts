import { Buffer, isUtf8 } from 'node:buffer';
import { asBuffer, ByteWriter } from '../byte-writer.ts';

const KEPT_BYTES = 65_536;
/** If a key is a map, its JSON text is written as a string, and each such level doubles its backslashes. */
const MAX_KEY_DEPTH = 3;
const HEXADECIMAL = '0123456789abcdef';
/** The character after the backslash for each character below the space; 0: `u00` and two digits. */
const ESCAPES = Uint8Array.of(...[0, 0, 0, 0, 0, 0, 0, 0, 0x62, 0x74, 0x6e, 0, 0x66, 0x72]);
/** A byte order mark at the beginning of a string is part of it. */
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

const NO_BYTES: Buffer = Buffer.alloc(0);
const DAY_SECONDS = 86_400;
/** The range of a `Date`. */
const MAX_SECONDS = 8.64e12;

/** The output of `msgpackToJson`. */
const own = new ByteWriter(KEPT_BYTES);

// The state of the one conversion that is in progress. `out` and `to` stand for the buffer and position of `writer`.
let source = NO_BYTES;
let at = 0;
let writer = own;
let out = NO_BYTES;
let to = 0;
let keyDepth = 0;

/** The day of the last timestamp, and its text up to the `T`. Formatting a date takes ten times as long as its time. */
let lastDay = NaN;
let lastDayText = '';

/**
 * Converts the msgpack value in `bytes` to JSON text in UTF-8, with `before` and `after` around it. Decoding the value
 * first would lose what JavaScript cannot hold (64-bit integers, maps with `__proto__` or with keys that are not
 * strings), and a value that a pop has removed must be shown in any case. `jsonOf` describes how values without a JSON
 * form are written.
 *
 * The bytes must have passed `skipValue`: they are one whole value, nested no deeper than that function allows.
 */
export function msgpackToJson(bytes: Uint8Array, before = '', after = ''): Buffer<ArrayBuffer> {
  if (bytes.length > KEPT_BYTES) own.leave(2 * bytes.length);
  else own.clear();
  appendText(own, before);
  appendJson(own, asBuffer(bytes), 0);
  appendText(own, after);
  const text = own.buffer.subarray(0, own.position) as Buffer<ArrayBuffer>;
  if (own.buffer.length <= KEPT_BYTES) return Buffer.from(text);
  own.leave(KEPT_BYTES);
  return text;
}

/** Like `msgpackToJson`, but appends the JSON of the value that begins at `start` to `target`. */
export function appendJson(target: ByteWriter, bytes: Buffer, start: number): void {
  if (appendShortAscii(target, bytes, start)) return;
  source = bytes;
  at = start;
  writer = target;
  out = target.buffer;
  to = target.position;
  keyDepth = 0;
  value();
  target.position = to;
  // Releases the memory of the value and its text.
  source = out = NO_BYTES;
  writer = own;
}

/** The fast path for most values of a list. Returns false, with nothing written, unless the value is short text without escapes. */
function appendShortAscii(target: ByteWriter, bytes: Buffer, start: number): boolean {
  const type = bytes[start++]!;
  if ((type & 0xe0) !== 0xa0 && type !== 0xd9) return false;
  const length = type === 0xd9 ? bytes[start++]! : type & 0x1f;
  target.ensure(length + 2);
  const { buffer } = target;
  let { position } = target;
  buffer[position++] = 0x22;
  for (const end = start + length; start < end; start++) {
    const code = bytes[start]!;
    if (code < 0x20 || code > 0x7f || code === 0x22 || code === 0x5c) return false;
    buffer[position++] = code;
  }
  buffer[position] = 0x22;
  target.position = position + 1;
  return true;
}

/** Appends any text as UTF-8. What surrounds a value may be a user's, such as the key of an entry or the group of a job. */
export function appendText(target: ByteWriter, text: string): void {
  if (text === '') return;
  target.ensure(Buffer.byteLength(text));
  target.position += target.buffer.write(text, target.position);
}

function ensure(bytes: number): void {
  if (to + bytes <= out.length) return;
  writer.position = to;
  writer.ensure(bytes);
  out = writer.buffer;
}

/** Writes text that must be ASCII. */
function put(text: string): void {
  ensure(text.length);
  for (let i = 0; i < text.length; i++) out[to++] = text.charCodeAt(i);
}

function byte(code: number): void {
  ensure(1);
  out[to++] = code;
}

function value(): void {
  const type = source[at++]!;
  if (type < 0x80) small(type);
  else if (type >= 0xe0) put(String(type - 0x100));
  else if (type < 0x90) map(type & 0x0f);
  else if (type < 0xa0) array(type & 0x0f);
  else if (type < 0xc0) string(type & 0x1f);
  else if (type >= 0xdc) {
    if (type < 0xde) array(length(type - 0xdb));
    else map(length(type - 0xdd));
  } else if (type >= 0xd9) string(length(type - 0xd9));
  else if (type >= 0xd4) extension(1 << (type - 0xd4));
  else if (type >= 0xca) number(type);
  else if (type >= 0xc7) extension(length(type - 0xc7));
  else if (type >= 0xc4) {
    put('{"$bin":"');
    base64(length(type - 0xc4));
    put('"}');
  } else put(type === 0xc2 ? 'false' : type === 0xc3 ? 'true' : 'null');
}

function small(value: number): void {
  ensure(3);
  if (value >= 100) out[to++] = 0x31;
  if (value >= 10) out[to++] = 0x30 + (Math.floor(value / 10) % 10);
  out[to++] = 0x30 + (value % 10);
}

function number(type: number): void {
  const start = at;
  at += type < 0xcc ? 4 << (type - 0xca) : 1 << ((type - 0xcc) & 3);
  if (type === 0xca) float(source.readFloatBE(start));
  else if (type === 0xcb) float(source.readDoubleBE(start));
  else if (type === 0xcf) put(String(source.readBigUInt64BE(start)));
  else if (type === 0xd3) put(String(source.readBigInt64BE(start)));
  else if (type < 0xcf) put(String(source.readUIntBE(start, at - start)));
  else put(String(source.readIntBE(start, at - start)));
}

function float(value: number): void {
  put(Number.isFinite(value) ? (Object.is(value, -0) ? '-0.0' : String(value)) : 'null');
}

/** Reads a length of 1, 2 or 4 bytes: 2^exponent. */
function length(exponent: number): number {
  const bytes = 1 << exponent;
  at += bytes;
  return source.readUIntBE(at - bytes, bytes);
}

function base64(bytes: number): void {
  ensure(4 * Math.ceil(bytes / 3));
  to += out.write(source.toString('base64', at, at + bytes), to, 'latin1');
  at += bytes;
}

function array(count: number): void {
  byte(0x5b);
  for (let i = 0; i < count; i++) {
    if (i > 0) byte(0x2c);
    value();
  }
  byte(0x5d);
}

function map(count: number): void {
  byte(0x7b);
  for (let i = 0; i < count; i++) {
    if (i > 0) byte(0x2c);
    key();
    byte(0x3a);
    value();
  }
  byte(0x7d);
}

/** Writes a key. If it is not a string, its JSON text becomes the key. */
function key(): void {
  const start = to;
  const first = at;
  keyDepth++;
  value();
  keyDepth--;
  if (out[start] === 0x22) return;
  if (keyDepth >= MAX_KEY_DEPTH) {
    to = start;
    put('"$msgpack:');
    const end = at;
    at = first;
    base64(end - first);
    byte(0x22);
    return;
  }
  const text = Buffer.from(out.subarray(start, to));
  to = start;
  quoted(text, 0, text.length);
}

function string(bytes: number): void {
  const start = at;
  at += bytes;
  let i = start;
  while (i < at && source[i]! < 0x80) i++;
  if (i === at || isUtf8(source.subarray(i, at))) quoted(source, start, at);
  else {
    const text = Buffer.from(decoder.decode(source.subarray(start, at)));
    quoted(text, 0, text.length);
  }
}

/** Writes `text[start, end)` as a JSON string, escaped as `JSON.stringify` does. */
function quoted(text: Buffer, start: number, end: number): void {
  ensure(end - start + 2);
  out[to++] = 0x22;
  for (let i = start; i < end; i++) {
    const code = text[i]!;
    if (code >= 0x20 && code !== 0x22 && code !== 0x5c) {
      out[to++] = code;
      continue;
    }
    // At most six bytes for this character, one for each of the others, and the quote.
    ensure(end - i + 6);
    out[to++] = 0x5c;
    if (code >= 0x20) out[to++] = code;
    else if ((ESCAPES[code] ?? 0) > 0) out[to++] = ESCAPES[code]!;
    else put(`u00${code < 16 ? '0' : '1'}${HEXADECIMAL[code & 15]!}`);
  }
  out[to++] = 0x22;
}

function extension(bytes: number): void {
  const type = source.readInt8(at++);
  if (type === -1 && timestamp(bytes)) return;
  put(`{"$ext":[${type},"`);
  base64(bytes);
  put('"]}');
}

/** Writes a timestamp extension (4, 8 or 12 bytes) in ISO 8601, down to its nanoseconds. Returns false if it is not one. */
function timestamp(bytes: number): boolean {
  let seconds: number;
  let nanoseconds = 0;
  if (bytes === 4) seconds = source.readUInt32BE(at);
  else if (bytes === 8) {
    nanoseconds = source.readUInt32BE(at) >>> 2;
    seconds = (source.readUInt32BE(at) & 3) * 4_294_967_296 + source.readUInt32BE(at + 4);
  } else if (bytes === 12) {
    nanoseconds = source.readUInt32BE(at);
    seconds = Number(source.readBigInt64BE(at + 4));
  } else return false;
  if (Math.abs(seconds) > MAX_SECONDS || nanoseconds > 999_999_999) return false;
  at += bytes;
  const day = Math.floor(seconds / DAY_SECONDS);
  if (day !== lastDay) {
    lastDay = day;
    lastDayText = new Date(1000 * seconds).toISOString().slice(0, -'00:00:00.000Z'.length);
  }
  const time = (seconds - day * DAY_SECONDS) | 0;
  byte(0x22);
  put(lastDayText);
  digits((time / 3600) | 0, 2, 0x3a);
  digits(((time / 60) | 0) % 60, 2, 0x3a);
  digits(time % 60, 2, 0x2e);
  if (nanoseconds % 1_000_000 === 0) digits(nanoseconds / 1_000_000, 3, 0x5a);
  else digits(nanoseconds, 9, 0x5a);
  byte(0x22);
  return true;
}

/** Writes a number with leading zeros, and then the character `next`. */
function digits(number: number, count: number, next: number): void {
  ensure(count + 1);
  for (let i = count - 1; i >= 0; i--, number = (number / 10) | 0) out[to + i] = 0x30 + (number % 10);
  to += count;
  out[to++] = next;
}
