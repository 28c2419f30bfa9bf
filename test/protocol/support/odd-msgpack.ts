import { ExtData } from '@msgpack/msgpack';
import type { Random } from '../../support/random.ts';

const hex = (text: string): Buffer => Buffer.from(text, 'hex');
const CHARACTERS = ['', 'a', 'b', '\0', 'ü', '€', '😀', '\ufeff', '\ufffd'].map((text) => Buffer.from(text));
const INVALID_UTF8 = ['80', 'c3', 'e282', 'f09f98', 'c080', 'eda080', 'f4908080', 'ff'].map(hex);
const KEYS = ['a', 'b', 'id', '', '0', '7', 'toString', 'constructor', 'größe', '__proto__'];
/** Around the lengths at which a decoder changes its method. */
const LENGTHS = [0, 0, 1, 2, 5, 11, 15, 23, 30, 47, 198, 254];
const WORDS = ['00000000', '00000001', '001fffff', '00200000', '80000000', 'ffe00000', 'ffffffff'].map(hex);
/** The beginnings of values with a fixed size, and the number of bytes that follow. */
const FIXED = Object.entries({
  ...{ '': 1, c0: 0, c2: 0, c3: 0, ca: 4, cb: 8, cc: 1, cd: 2, ce: 4, cf: 8, d0: 1, d1: 2, d2: 4, d3: 8 },
  ...{ c400: 0, c403: 3, c50046: 70, c600000001: 1, d4ff: 1, d6ff: 4, d7ff: 8, d605: 4, d705: 8, c70cff: 12 },
});

/** Returns msgpack with non-canonical headers, odd keys, invalid text and deep nesting. Some results are then damaged. */
export function oddMsgpack(random: Random): Buffer {
  const nesting = Buffer.alloc(random.below(20) === 0 ? 62 + random.below(5) : 0, 0x91);
  const bytes = Buffer.concat([nesting, ...value(random, 3)]);
  const damage = random.below(12);
  if (damage === 0) bytes[random.below(bytes.length)] = random.below(256);
  if (damage === 1) return bytes.subarray(0, random.below(bytes.length));
  return damage === 2 ? Buffer.concat([bytes, hex('01')]) : bytes;
}

function value(random: Random, levels: number): Buffer[] {
  const kind = random.below(levels > 0 ? 5 : 3);
  if (kind === 0) {
    const edge = (): Buffer => random.pick(random.below(10) === 0 ? INVALID_UTF8 : CHARACTERS);
    return text(random, Buffer.concat([edge(), Buffer.alloc(random.pick(LENGTHS), 'x'), edge()]));
  }
  if (kind < 3) {
    const [start, length] = random.pick(FIXED);
    const edges = Buffer.concat([random.pick(WORDS), random.pick(WORDS)], length);
    return [hex(start), random.below(2) === 0 ? edges : Buffer.from(edges.map(() => random.below(256)))];
  }
  const count = random.below(4);
  const parts = [kind === 3 ? header(random, count, 0x90, 0xdc) : header(random, count, 0x80, 0xde)];
  for (let i = 0; i < count; i++) {
    if (kind === 4) parts.push(...key(random));
    parts.push(...value(random, levels - 1));
  }
  return parts;
}

function key(random: Random): Buffer[] {
  return random.below(8) === 0 ? value(random, 1) : text(random, Buffer.from(random.pick(KEYS)));
}

function text(random: Random, content: Buffer): Buffer[] {
  const { length } = content;
  const isStr8 = length < 256 && random.below(4) === 0;
  return [isStr8 ? Buffer.of(0xd9, length) : header(random, length, 0xa0, 0xda), content];
}

function header(random: Random, count: number, shortTag: number, tag16: number): Buffer {
  if (count < 32 && random.below(4) > 0) return Buffer.of(shortTag | count);
  return Buffer.of(...random.pick([[tag16], [tag16 + 1, 0, 0]]), count >> 8, count);
}

/** Describes a decoder's result or error, including types and the order of keys. */
export function outcomeOf(decode: () => unknown): string {
  try {
    return describe(decode());
  } catch (error) {
    const { code, message } = error as { code?: string; message: string };
    return `error ${code ?? ''}: ${message}`;
  }
}

function describe(decoded: unknown): string {
  if (typeof decoded === 'string') return JSON.stringify(decoded);
  if (decoded instanceof Date) return `Date ${decoded.getTime()}`;
  if (decoded instanceof Uint8Array) return `${decoded.constructor.name} ${decoded.join()}`;
  if (decoded instanceof ExtData) return `extension ${decoded.type} ${describe(decoded.data)}`;
  if (Array.isArray(decoded)) return `[${decoded.map(describe).join()}]`;
  if (typeof decoded === 'object' && decoded !== null)
    return `${Object.getPrototypeOf(decoded) === Object.prototype} ${describe(Object.entries(decoded))}`;
  return Object.is(decoded, -0) ? '-0' : `${typeof decoded} ${String(decoded)}`;
}
