import { Buffer, isUtf8 } from 'node:buffer';
import { ByteWriter } from '../byte-writer.ts';
import { Limits } from '../constants.ts';
import {
  makeRoom,
  MEDIUM_COUNT,
  SHORT_COUNT,
  writeArrayHeader,
  writeBigint,
  writeMapHeader,
  writeNumber,
  writeTextHeader,
} from './msgpack-write.ts';

/** The result of reading JSON text: the same value as msgpack. */
export interface ReadJson {
  readonly bytes: Uint8Array<ArrayBuffer>;
  /** Number of nested arrays and maps at the deepest place; 0 for a scalar. */
  readonly depth: number;
}

const KEPT_BYTES = 65_536;
const NO_TEXT: Buffer = Buffer.alloc(0);

// The state of the one conversion that is in progress.
const out = new ByteWriter(KEPT_BYTES);
let text = NO_TEXT;
let at = 0;
let end = 0;
let deepest = 0;
let allowed = 0;
/** Positions in `out` at which the keys of all open objects begin. */
const keys: number[] = [];
/** Whether the string being read is a key. */
let isKey = false;

/**
 * Converts JSON text to msgpack without building the objects it describes: two million empty arrays would take 300 MB
 * as objects, but take two million bytes here. This blocks the thread for as long as it takes, so a server passes large
 * texts to another one.
 *
 * The bytes are the same as those of `encodeValue(JSON.parse(text))`, so that a request repeated on another node is
 * recognised as the same. That includes the order of keys: `{"b":1,"7":2,"b":3}` is stored as `{"7":2,"b":3}`. Only
 * whole numbers beyond 2^53, which `JSON.parse` rounds, keep all their digits.
 *
 * @throws SyntaxError if `source` is not JSON in UTF-8; RangeError for valid JSON that cannot be stored: a number that
 * is too large, half a surrogate pair, more than `maxDepth` levels.
 */
export function jsonToMsgpack(source: Uint8Array, maxDepth: number = Limits.maxValueDepth): ReadJson {
  if (!isUtf8(source)) throw new SyntaxError('it is not UTF-8');
  text = Buffer.from(source.buffer, source.byteOffset, source.byteLength);
  end = text.length;
  // Editors write a byte order mark at the beginning.
  at = text[0] === 0xef && text[1] === 0xbb && text[2] === 0xbf ? 3 : 0;
  if (end > KEPT_BYTES) out.leave(end + 16);
  deepest = 0;
  allowed = maxDepth;
  keys.length = 0;
  isKey = false;
  try {
    value(0);
    if (next() !== -1) fail();
    const bytes = out.buffer.subarray(0, out.position) as Uint8Array<ArrayBuffer>;
    return { bytes: out.buffer.length <= KEPT_BYTES ? new Uint8Array(bytes) : bytes, depth: deepest };
  } finally {
    text = NO_TEXT;
    if (out.buffer.length > KEPT_BYTES) out.leave(KEPT_BYTES);
    else out.clear();
  }
}

/** Like `jsonToMsgpack`, for callers that only need the bytes. */
export function encodeJsonText(source: Uint8Array): Uint8Array {
  return jsonToMsgpack(source).bytes;
}

function fail(): never {
  if (at >= end) throw new SyntaxError('it ends too early');
  const code = text[at]!;
  const shown = code > 0x20 && code < 0x7f ? ` (${String.fromCharCode(code)})` : '';
  let line = 1;
  let lineStart = 0;
  for (let i = 0; i < at; i++) {
    if (text[i] !== 0x0a) continue;
    line++;
    lineStart = i + 1;
  }
  const where = `${line > 1 ? `line ${line}, ` : ''}byte ${at - lineStart + 1}`;
  throw new SyntaxError(`${where}${shown} is not expected here`);
}

/** Returns the next byte that is not white space, or -1. */
function next(): number {
  while (at < end) {
    const code = text[at]!;
    if (code > 0x20 || (code !== 0x20 && code !== 0x0a && code !== 0x0d && code !== 0x09)) return code;
    at++;
  }
  return -1;
}

function value(depth: number): void {
  const code = next();
  if (code === 0x22) string();
  else if (code === 0x7b) object(depth + 1);
  else if (code === 0x5b) array(depth + 1);
  else if (code === 0x2d || (code >= 0x30 && code <= 0x39)) number(code);
  else if (code === 0x74) word('true', 0xc3);
  else if (code === 0x66) word('false', 0xc2);
  else if (code === 0x6e) word('null', 0xc0);
  else fail();
}

function word(letters: string, type: number): void {
  for (let i = 0; i < letters.length; i++, at++) if (text[at] !== letters.charCodeAt(i)) fail();
  out.u8(type);
}

function enter(depth: number): void {
  if (depth > allowed) throw new RangeError('it nests deeper than a stored value may');
  if (depth > deepest) deepest = depth;
  at++;
  out.u8(0);
}

function array(depth: number): void {
  const header = out.position;
  let count = 0;
  enter(depth);
  if (next() === 0x5d) at++;
  else {
    for (;;) {
      value(depth);
      count++;
      const code = next();
      if (code !== 0x2c && code !== 0x5d) fail();
      at++;
      if (code === 0x5d) break;
    }
  }
  close(header, count, writeArrayHeader);
}

function object(depth: number): void {
  const header = out.position;
  const first = keys.length;
  /** `JSON.parse` puts keys that are array indexes first, in ascending order. */
  let lastIndex = -1;
  let isOrdered = true;
  enter(depth);
  if (next() === 0x7d) at++;
  else {
    for (;;) {
      if (next() !== 0x22) fail();
      const key = out.position;
      keys.push(key);
      isKey = true;
      string();
      isKey = false;
      const index = indexOf(out.buffer, key);
      if (index >= 0 && index <= lastIndex) isOrdered = false;
      // After a key of another kind, every index is out of order.
      lastIndex = index >= 0 && lastIndex !== Infinity ? index : Infinity;
      if (next() !== 0x3a) fail();
      at++;
      value(depth);
      const code = next();
      if (code !== 0x2c && code !== 0x7d) fail();
      at++;
      if (code === 0x7d) break;
    }
  }
  let count = keys.length - first;
  if (!isOrdered || hasTwice(out.buffer, keys, first)) {
    const arranged = arrange(out.buffer, header + 1, out.position, keys, first);
    count = arranged.count;
    out.position = arranged.end;
  }
  keys.length = first;
  close(header, count, writeMapHeader);
}

/** Writes the header of a container whose content is complete. One byte was reserved for it. */
function close(header: number, count: number, writeHeader: typeof writeArrayHeader): void {
  if (count >= SHORT_COUNT) makeRoom(out, header + 1, count < MEDIUM_COUNT ? 2 : 4);
  const contentEnd = out.position;
  out.position = header;
  writeHeader(out, count);
  out.position = contentEnd;
}

function string(): void {
  const start = ++at;
  let code = 0;
  while (at < end) {
    code = text[at]!;
    if (code === 0x22 || code === 0x5c || code < 0x20) break;
    at++;
  }
  if (at >= end || code < 0x20) fail();
  if (code === 0x5c) {
    escaped(start);
    return;
  }
  writeTextHeader(out, at - start);
  out.bytes(text, start, at);
  at++;
}

/** Reads a string with escapes, the first of them at `at`. */
function escaped(start: number): void {
  const header = out.position;
  // Leaves room for the longest header; the text is moved down when its length is known.
  out.ensure(5);
  const content = (out.position += 5);
  out.bytes(text, start, at);
  while (at < end && text[at] !== 0x22) {
    if (text[at]! < 0x20) fail();
    if (text[at] === 0x5c) escape();
    else out.u8(text[at++]!);
  }
  if (at >= end) fail();
  at++;
  const contentEnd = out.position;
  out.position = header;
  writeTextHeader(out, contentEnd - content);
  out.buffer.copyWithin(out.position, content, contentEnd);
  out.position += contentEnd - content;
}

/** Reads the escape sequence whose backslash is at `at`. */
function escape(): void {
  const known = '"\\/bfnrt'.indexOf(String.fromCharCode(text[++at] ?? 0));
  if (known >= 0) {
    out.u8('"\\/\b\f\n\r\t'.charCodeAt(known));
    at++;
    return;
  }
  if (text[at] !== 0x75) fail();
  at++;
  let character = fourDigits();
  if (character >= 0xd800 && character < 0xe000) {
    const isHigh = character < 0xdc00 && text[at] === 0x5c && text[at + 1] === 0x75;
    if (isHigh) at += 2;
    const low = isHigh ? fourDigits() : 0;
    if (low < 0xdc00 || low > 0xdfff) throw new RangeError(`${subject()} has half a surrogate pair`);
    character = 0x10000 + ((character - 0xd800) << 10) + (low - 0xdc00);
  }
  writeCharacter(character);
}

function fourDigits(): number {
  let number = 0;
  for (let i = 0; i < 4; i++, at++) {
    const code = text[at] ?? 0;
    const letter = code | 0x20;
    if (code >= 0x30 && code <= 0x39) number = 16 * number + code - 0x30;
    else if (letter >= 0x61 && letter <= 0x66) number = 16 * number + letter - 0x57;
    else fail();
  }
  return number;
}

/** Writes a code point in UTF-8. */
function writeCharacter(character: number): void {
  if (character < 0x80) {
    out.u8(character);
    return;
  }
  if (character < 0x800) out.u8(0xc0 | (character >> 6));
  else {
    if (character < 0x10000) out.u8(0xe0 | (character >> 12));
    else out.u8(0xf0 | (character >> 18)).u8(0x80 | ((character >> 12) & 0x3f));
    out.u8(0x80 | ((character >> 6) & 0x3f));
  }
  out.u8(0x80 | (character & 0x3f));
}

/** Names the string that an error is about, by its key if it has one. */
function subject(): string {
  const key = keys.at(-1);
  if (isKey || key === undefined) return 'a string';
  const start = contentOf(out.buffer, key);
  return JSON.stringify(out.buffer.toString('utf8', start, Math.min(endOf(out.buffer, key), start + 64)));
}

function number(first: number): void {
  const start = at;
  const isNegative = first === 0x2d;
  if (isNegative) at++;
  const digits = at;
  let whole = 0;
  while (at < end && text[at]! >= 0x30 && text[at]! <= 0x39) whole = 10 * whole + text[at++]! - 0x30;
  const count = at - digits;
  if (count === 0 || (count > 1 && text[digits] === 0x30)) {
    if (count > 0) at = digits + 1;
    fail();
  }
  const code = at < end ? text[at]! : 0;
  if (code !== 0x2e && code !== 0x65 && code !== 0x45) {
    if (count < 16) writeNumber(out, isNegative ? -whole : whole);
    else wideInteger(text.toString('latin1', start, at));
    return;
  }
  if (code === 0x2e) {
    const point = at++;
    someDigits();
    const isShort = at - digits <= 16 && text[at] !== 0x65 && text[at] !== 0x45;
    if (isShort) {
      for (let i = point + 1; i < at; i++) whole = 10 * whole + text[i]! - 0x30;
      // Both numbers are exact, so the quotient is the nearest representable number.
      writeNumber(out, (isNegative ? -whole : whole) / 10 ** (at - point - 1));
      return;
    }
  }
  if (text[at] === 0x65 || text[at] === 0x45) {
    at++;
    if (text[at] === 0x2b || text[at] === 0x2d) at++;
    someDigits();
  }
  const value = Number(text.toString('latin1', start, at));
  // It would be returned as null.
  if (!Number.isFinite(value)) throw new RangeError('a number in it is too large');
  writeNumber(out, value);
}

/** Writes a whole number of 16 digits or more, which must be stored exactly or refused. */
function wideInteger(digits: string): void {
  if (digits.length <= 21 && writeBigint(out, BigInt(digits))) return;
  // JavaScript and Go write floating-point numbers such as 1e20 like this, and the number is returned unchanged.
  if (String(Number(digits)) !== digits) {
    const shown = digits.length <= 40 ? digits : `${digits.slice(0, 40)}…`;
    throw new RangeError(`the whole number ${shown} does not fit in 64 bits; send it as a string`);
  }
  writeNumber(out, Number(digits));
}

function someDigits(): void {
  const start = at;
  while (at < end && text[at]! >= 0x30 && text[at]! <= 0x39) at++;
  if (at === start) fail();
}

/*
 * Compares and arranges the members of an object for the JSON reader. They are in `out` as msgpack, and `keys` has the
 * position of each key.
 */

/** From this many keys on, duplicates are found by hash. */
const MANY_KEYS = 24;
const MAX_INDEX = 4_294_967_294;

/** Returns where the content of a string begins; its header is at `start`. */
function contentOf(out: Buffer, start: number): number {
  const type = out[start]!;
  return start + (type < 0xc0 ? 1 : type === 0xd9 ? 2 : type === 0xda ? 3 : 5);
}

/** Returns the position after the string whose header is at `start`. */
function endOf(out: Buffer, start: number): number {
  const type = out[start]!;
  const content = contentOf(out, start);
  return content + (type < 0xc0 ? type & 0x1f : out.readUIntBE(start + 1, content - start - 1));
}

/** Returns the array index that the key at `start`, the last one written, represents; -1 if it is not an index. */
function indexOf(out: Buffer, start: number): number {
  const digits = out[start]! - 0xa0;
  if (digits < 1 || digits > 10 || (digits > 1 && out[start + 1] === 0x30)) return -1;
  let index = 0;
  for (let i = 1; i <= digits; i++) {
    const digit = out[start + i]! - 0x30;
    if (digit < 0 || digit > 9) return -1;
    index = 10 * index + digit;
  }
  return index <= MAX_INDEX ? index : -1;
}

/** Includes the header, so that V8 never takes the text for a number, whose hash would be predictable. */
function keyText(out: Buffer, start: number): string {
  return out.toString('latin1', start, endOf(out, start));
}

/** Whether a key occurs twice among those from `first` on. */
function hasTwice(out: Buffer, keys: readonly number[], first: number): boolean {
  const count = keys.length - first;
  if (count < 2) return false;
  if (count >= MANY_KEYS) {
    const seen = new Set<string>();
    for (let i = first; i < keys.length; i++) seen.add(keyText(out, keys[i]!));
    return seen.size < count;
  }
  for (let i = first + 1; i < keys.length; i++)
    for (let j = first; j < i; j++) if (isSameKey(out, keys[i]!, keys[j]!)) return true;
  return false;
}

function isSameKey(out: Buffer, a: number, b: number): boolean {
  if (out[a] !== out[b]) return false;
  // For most keys, a call into the runtime would cost more than this comparison.
  for (const end = endOf(out, a); a < end; a++, b++) if (out[a] !== out[b]) return false;
  return true;
}

/**
 * Puts the members in `out[start, end)` in the order of `JSON.parse`, with each key once and its last value. Returns the
 * number of members, and where they end.
 */
function arrange(
  out: Buffer,
  start: number,
  end: number,
  keys: readonly number[],
  first: number,
): { count: number; end: number } {
  const members = new Map<string, number>();
  for (let i = first; i < keys.length; i++) members.set(keyText(out, keys[i]!), i);
  const indexes: [index: number, member: number][] = [];
  const others: number[] = [];
  for (const member of members.values()) {
    const index = indexOf(out, keys[member]!);
    if (index >= 0) indexes.push([index, member]);
    else others.push(member);
  }
  indexes.sort(([a], [b]) => a - b);
  const content = Buffer.from(out.subarray(start, end));
  let to = start;
  for (const member of [...indexes.map(([, member]) => member), ...others]) {
    const next = member + 1 < keys.length ? keys[member + 1]! : end;
    to += content.copy(out, to, keys[member]! - start, next - start);
  }
  return { count: members.size, end: to };
}
