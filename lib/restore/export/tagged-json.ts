import { Buffer, isUtf8 } from 'node:buffer';
import { encodeTimeSpecToTimestamp, EXT_TIMESTAMP } from '@msgpack/msgpack';
import { asBuffer, ByteWriter } from '../../../protocol/byte-writer.ts';
import { Limits } from '../../../protocol/constants.ts';
import { MAX_DEPTH, msgpackEnd } from '../../../protocol/msgpack/msgpack-scan.ts';
import {
  writeBigint,
  writeBinary,
  writeExtension,
  writeMapHeader,
} from '../../../protocol/msgpack/msgpack-write.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { arrayLength, headerBytes, mapLength, strLength } from '../../bytes/msgpack-in-place.ts';
import { jsonOf } from '../../operations/encoded-value.ts';
import { malformed } from '../../operations/operation-request.ts';

/* Converts between msgpack and JSON without loss. A tag is an object whose only key is one of these. */

/** What each tag must contain. A new tag needs a new version of the format. */
const TAGS: ReadonlyMap<string, string> = new Map([
  ['$bin', 'a base64 string'],
  ['$date', 'a time with its zone, such as "2030-01-31T09:00:00Z"'],
  ['$int', 'a 64-bit integer as a string'],
  ['$float', 'a number as a string'],
  ['$float32', 'a number as a string'],
  ['$ext', 'an extension type and a base64 string, such as [1,"AA=="]'],
  ['$map', 'a list of [key, value] pairs'],
  ['$msgpack', 'one MessagePack value as a base64 string'],
]);
const DOLLAR = 0x24;
const FLOAT32 = 0xca;
const FLOAT64 = 0xcb;
const FLOAT = /^(NaN|-?Infinity|-?\d+(\.\d+)?([eE][+-]?\d+)?)$/;
const TIME =
  /^((?:\d{4}|[+-]\d{6})-\d\d-(\d\d))[T ](\d\d:\d\d)(?:(:\d\d)(?:\.(\d{1,9}))?)?(Z|[+-]\d\d:?\d\d)$/;

/** Returns the JSON text of a stored value. */
export function taggedJson(value: Uint8Array): string {
  const bytes = asBuffer(value);
  let at = 0;
  const next = (): string => {
    const start = at;
    const elements = arrayLength(bytes, at, bytes.length);
    const pairs = mapLength(bytes, at, bytes.length);
    if (elements < 0 && pairs < 0) return scalarJson(bytes, start, (at = endOf(bytes, at)));
    at += headerBytes(bytes[at]!);
    const keys: string[] = [];
    const values: string[] = [];
    for (let left = Math.max(elements, pairs); left > 0; left--) {
      if (pairs > 0) keys.push(next());
      values.push(next());
    }
    if (elements >= 0) return `[${values.join(',')}]`;
    return fitsObject(keys)
      ? `{${keys.map((key, i) => `${key}:${values[i]!}`).join(',')}}`
      : `{"$map":[${keys.map((key, i) => `[${key},${values[i]!}]`).join(',')}]}`;
  };
  return next();
}

/** Returns the tag that can stand for any value, but is not readable. */
export function opaqueJson(value: Uint8Array): string {
  return `{"$msgpack":"${asBuffer(value).toString('base64')}"}`;
}

function scalarJson(bytes: Buffer, start: number, end: number): string {
  const type = bytes[start]!;
  if (strLength(bytes, start, end) >= 0) {
    const content = start + headerBytes(type);
    const text = bytes.toString('utf8', content, end);
    const isText = !text.includes('\ufffd') || isUtf8(bytes.subarray(content, end));
    return isText ? JSON.stringify(text) : opaqueJson(bytes.subarray(start, end));
  }
  if ((type >= 0xc4 && type <= 0xc9) || (type >= 0xd4 && type <= 0xd8)) {
    const json = jsonOf(bytes.subarray(start, end));
    return json.startsWith('"') ? `{"$date":${json}}` : json;
  }
  const value = decodeValue(bytes, start, end) as number | bigint | boolean | null;
  const text = Object.is(value, -0) ? '-0' : String(value);
  // jq and JavaScript would round a bigint, and turn a float without a fraction into an integer.
  if (typeof value === 'bigint') return `{"$int":"${text}"}`;
  if (type === FLOAT64 && !/[.e]/.test(text)) return `{"$float":"${text}"}`;
  return type === FLOAT32 ? `{"$float32":"${text}"}` : text;
}

/** Whether an object with these keys, given as JSON, would be read as the same map. Readers put array indexes first. */
function fitsObject(keys: readonly string[]): boolean {
  if (keys.length === 1 && TAGS.has(keys[0]!.slice(1, -1))) return false;
  let lastIndex = -1;
  for (const key of keys) {
    if (!key.startsWith('"')) return false;
    const index = /^"(0|[1-9]\d*)"$/.test(key) ? Number(key.slice(1, -1)) : Infinity;
    if (index < 2 ** 32 - 1 && index < lastIndex) return false;
    lastIndex = index;
  }
  return new Set(keys).size === keys.length;
}

const out = new ByteWriter();

/**
 * Replaces the tags in the result of `jsonToMsgpack`.
 *
 * @throws CordwoodError `MALFORMED`
 */
export function untagged(json: Buffer): Buffer {
  let value = json;
  if (json.includes(DOLLAR)) {
    out.clear();
    copyValue(json, 0);
    value = Buffer.from(out.buffer.subarray(0, out.position));
  }
  if (msgpackEnd(value, 0, value.length, Limits.maxValueDepth) < 0)
    throw malformed(`the value is nested more than ${Limits.maxValueDepth} levels deep`);
  return value;
}

/** Returns the end of the value that it has copied. */
function copyValue(json: Buffer, start: number): number {
  const pairs = mapLength(json, start, json.length);
  const count = pairs >= 0 ? 2 * pairs : arrayLength(json, start, json.length);
  let at = count < 0 ? endOf(json, start) : start + headerBytes(json[start]!);
  if (pairs === 1) {
    const keyEnd = endOf(json, at);
    const tag = decodeValue(json, at, keyEnd) as string;
    if (TAGS.has(tag)) {
      const end = endOf(json, keyEnd);
      if (tag === '$map' ? copyPairs(json, keyEnd) : writeTag(tag, decodeValue(json, keyEnd, end, MAX_DEPTH)))
        return end;
      throw malformed(
        `"${tag}" must be ${TAGS.get(tag)!}; for an object with this key, write {"$map":[["${tag}",VALUE]]}`,
      );
    }
  }
  out.bytes(json, start, at);
  for (let i = 0; i < count; i++) at = copyValue(json, at);
  return at;
}

function copyPairs(json: Buffer, start: number): boolean {
  const count = arrayLength(json, start, json.length);
  if (count < 0) return false;
  writeMapHeader(out, count);
  for (let i = 0, at = start + headerBytes(json[start]!); i < count; i++) {
    if (arrayLength(json, at, json.length) !== 2) return false;
    at = copyValue(json, copyValue(json, at + 1));
  }
  return true;
}

/** Returns false if the content is not valid for the tag. */
function writeTag(tag: string, content: unknown): boolean {
  if (tag === '$ext') {
    const [type, text] = Array.isArray(content) && content.length === 2 ? (content as unknown[]) : [];
    const data = fromBase64(text);
    if (data === null || typeof type !== 'number' || Int8Array.of(type)[0] !== type) return false;
    writeExtension(out, type, data);
  } else if (typeof content !== 'string') return false;
  else if (tag === '$int') return /^-?\d{1,20}$/.test(content) && writeBigint(out, BigInt(content));
  else if (tag === '$date') {
    const time = parseIsoTime(content);
    if (time === null) return false;
    writeExtension(out, EXT_TIMESTAMP, encodeTimeSpecToTimestamp(time));
  } else if (tag.startsWith('$float')) {
    if (!FLOAT.test(content)) return false;
    out.u8(tag === '$float' ? FLOAT64 : FLOAT32).ensure(8);
    out.position = out.buffer[tag === '$float' ? 'writeDoubleBE' : 'writeFloatBE'](
      Number(content),
      out.position,
    );
  } else {
    const data = fromBase64(content);
    if (data === null || (tag === '$msgpack' && endOf(data, 0) !== data.length)) return false;
    if (tag === '$bin') writeBinary(out, data);
    else out.bytes(data);
  }
  return true;
}

/** Node's decoder skips invalid characters, so the result is compared with the text. */
function fromBase64(text: unknown): Buffer | null {
  if (typeof text !== 'string') return null;
  const data = Buffer.from(text, 'base64');
  return data.toString('base64') === text.padEnd(4 * Math.ceil(text.length / 4), '=') ? data : null;
}

/** Returns null unless the text is an ISO 8601 time with a zone. */
export function parseIsoTime(text: string): { sec: number; nsec: number } | null {
  const [, date, day, minute, second = '', fraction = '', zone] = TIME.exec(text) ?? [];
  // `Date` would move February 30 into March.
  if (date === undefined || new Date(`${date}T00:00Z`).getUTCDate() !== Number(day)) return null;
  const ms = Date.parse(`${date}T${minute!}${second}${zone!}`);
  return Number.isNaN(ms) ? null : { sec: ms / 1000, nsec: Number(fraction.padEnd(9, '0')) };
}

/** Returns the end of the msgpack value at `at`, which tags may have made deeper than a stored value. */
export function endOf(bytes: Uint8Array, at: number): number {
  return msgpackEnd(bytes, at, bytes.length, MAX_DEPTH);
}
