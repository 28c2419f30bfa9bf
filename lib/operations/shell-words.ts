import { malformed } from './operation-request.ts';

const [TAB, SPACE, DOUBLE, SINGLE, BACKSLASH] = [0x09, 0x20, 0x22, 0x27, 0x5c];
/** Within double quotes, a backslash escapes only these. */
const ESCAPED = Buffer.from('"\\$`');

/**
 * Splits a line by the quoting rules of a POSIX shell, without any expansion. It works on bytes, because a value need not be text.
 *
 * @throws CordwoodError `MALFORMED`
 */
export function shellWords(line: Buffer): Buffer[] {
  const unquoted = Buffer.alloc(line.length);
  const words: Buffer[] = [];
  let [start, end, quote] = [-1, 0, -1];
  for (let at = 0; at < line.length; at++) {
    const byte = line[at]!;
    if (quote < 0 && (byte === SPACE || byte === TAB)) {
      if (start >= 0) words.push(unquoted.subarray(start, end));
      start = -1;
      continue;
    }
    if (start < 0) start = end;
    if (byte === quote) quote = -1;
    else if (quote < 0 && (byte === DOUBLE || byte === SINGLE)) quote = byte;
    else if (byte !== BACKSLASH || quote === SINGLE) unquoted[end++] = byte;
    else if (at + 1 === line.length) throw malformed('the line ends with a backslash');
    else unquoted[end++] = quote < 0 || ESCAPED.includes(line[at + 1]!) ? line[++at]! : byte;
  }
  if (quote >= 0) throw malformed('the line ends inside quotes');
  if (start >= 0) words.push(unquoted.subarray(start, end));
  return words;
}
