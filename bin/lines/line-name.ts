import { isUtf8 } from 'node:buffer';

/**
 * Parses the name at the beginning of `rest`, up to a space or as a JSON string, and returns where it ends. Returns a
 * string with the error if it is invalid.
 */
export function parseName(rest: Buffer): { readonly text: string; readonly end: number } | string {
  let end = rest.indexOf(0x20);
  if (end === -1) end = rest.length;
  if (rest[0] === 0x22) {
    end = 1;
    while (end < rest.length && rest[end] !== 0x22) end += rest[end] === 0x5c ? 2 : 1;
    end = Math.min(end + 1, rest.length);
    if (end < rest.length && rest[end] !== 0x20) return 'a space is missing after the name';
  }
  const raw = rest.subarray(0, end);
  if (raw.length === 0) return 'the name is missing';
  if (!isUtf8(raw)) return 'the name is not UTF-8';
  const text = raw.toString('utf8');
  if (raw[0] !== 0x22) return { text, end };
  try {
    return { text: JSON.parse(text) as string, end };
  } catch {
    return 'the name in quotes is not a JSON string';
  }
}
