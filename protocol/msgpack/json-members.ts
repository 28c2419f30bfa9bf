/*
 * Compares and arranges the members of an object for the JSON reader. They are in `out` as msgpack, and `keys` has the
 * position of each key.
 */

/** From this many keys on, duplicates are found by hash. */
const MANY_KEYS = 24;
const MAX_INDEX = 4_294_967_294;

/** Returns where the content of a string begins; its header is at `start`. */
export function contentOf(out: Buffer, start: number): number {
  const type = out[start]!;
  return start + (type < 0xc0 ? 1 : type === 0xd9 ? 2 : type === 0xda ? 3 : 5);
}

/** Returns the position after the string whose header is at `start`. */
export function endOf(out: Buffer, start: number): number {
  const type = out[start]!;
  const content = contentOf(out, start);
  return content + (type < 0xc0 ? type & 0x1f : out.readUIntBE(start + 1, content - start - 1));
}

/** Returns the array index that the key at `start`, the last one written, represents; -1 if it is not an index. */
export function indexOf(out: Buffer, start: number): number {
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
export function hasTwice(out: Buffer, keys: readonly number[], first: number): boolean {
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
export function arrange(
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
