import { Buffer, isUtf8 } from 'node:buffer';

const KEPT_BYTES = 65_536;
/** If a key is a map, its JSON text is written as a string, and each such level doubles its backslashes. */
const MAX_KEY_DEPTH = 3;
const HEXADECIMAL = '0123456789abcdef';
/** The character after the backslash for each character below the space; 0: `u00` and two digits. */
const ESCAPES = Uint8Array.of(...[0, 0, 0, 0, 0, 0, 0, 0, 0x62, 0x74, 0x6e, 0, 0x66, 0x72]);
/** A byte order mark at the beginning of a string is part of it. */
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

// The state of the one conversion that is in progress.
let source: Buffer = Buffer.alloc(0);
let at = 0;
let out: Buffer<ArrayBuffer> = Buffer.allocUnsafeSlow(KEPT_BYTES);
let to = 0;
let keyDepth = 0;

/**
 * Converts the msgpack value in `bytes` to JSON text in UTF-8, with `before` and `after` around it. Decoding the value
 * first would lose what JavaScript cannot hold (64-bit integers, maps with `__proto__` or with keys that are not
 * strings), and a value that a pop has removed must be shown in any case. `jsonOf` describes how values without a JSON
 * form are written.
 *
 * The bytes must have passed `skipValue`: they are one whole value, nested no deeper than that function allows.
 */
export function msgpackToJson(bytes: Uint8Array, before = '', after = ''): Buffer<ArrayBuffer> {
  source = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  at = 0;
  to = 0;
  keyDepth = 0;
  if (source.length > KEPT_BYTES) out = Buffer.allocUnsafeSlow(2 * source.length);
  putUtf8(before);
  value();
  putUtf8(after);
  // Releases the value's memory.
  source = Buffer.alloc(0);
  if (out.length <= KEPT_BYTES) return Buffer.from(out.subarray(0, to));
  const text = out.subarray(0, to);
  out = Buffer.allocUnsafeSlow(KEPT_BYTES);
  return text;
}

function ensure(bytes: number): void {
  if (to + bytes <= out.length) return;
  const larger = Buffer.allocUnsafeSlow(Math.max(to + bytes, 2 * out.length));
  out.copy(larger, 0, 0, to);
  out = larger;
}

/** Writes text that must be ASCII. */
function put(text: string): void {
  ensure(text.length);
  for (let i = 0; i < text.length; i++) out[to++] = text.charCodeAt(i);
}

/** Writes any text. What surrounds a value may be a user's, such as the key of an entry or the group of a job. */
function putUtf8(text: string): void {
  if (text === '') return;
  ensure(Buffer.byteLength(text));
  to += out.write(text, to);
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
  const time = type === -1 ? timestamp(bytes) : null;
  if (time !== null) {
    at += bytes;
    put(`"${time}"`);
    return;
  }
  put(`{"$ext":[${type},"`);
  base64(bytes);
  put('"]}');
}

/** Returns a timestamp extension (4, 8 or 12 bytes) in ISO 8601, down to its nanoseconds; null if it is not one. */
function timestamp(bytes: number): string | null {
  let seconds: number;
  let nanoseconds = 0;
  if (bytes === 4) seconds = source.readUInt32BE(at);
  else if (bytes === 8) {
    nanoseconds = source.readUInt32BE(at) >>> 2;
    seconds = (source.readUInt32BE(at) & 3) * 4_294_967_296 + source.readUInt32BE(at + 4);
  } else if (bytes === 12) {
    nanoseconds = source.readUInt32BE(at);
    seconds = Number(source.readBigInt64BE(at + 4));
  } else return null;
  const date = new Date(seconds * 1000);
  if (Number.isNaN(date.getTime()) || nanoseconds > 999_999_999) return null;
  const fraction = String(nanoseconds).padStart(9, '0');
  const shown = fraction.endsWith('000000') ? fraction.slice(0, 3) : fraction;
  return date.toISOString().replace(/\.\d+Z$/, `.${shown}Z`);
}
