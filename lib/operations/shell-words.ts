import { Buffer } from 'node:buffer';
import { bytesOf, skipBlanks, type Word } from './line-words.ts';
import { malformed } from './operation-request.ts';

const [TAB, SPACE, DOUBLE, SINGLE, BACKSLASH] = [0x09, 0x20, 0x22, 0x27, 0x5c];
/** Within double quotes, a backslash escapes only these. */
const ESCAPED = Buffer.from('"\\$`');
/** A line without these is simply split at its spaces. */
const SPECIAL = /['"\\\t]/;

/**
 * Splits a line by the quoting rules of a POSIX shell, without any expansion.
 *
 * @throws CordwoodError `MALFORMED`
 */
export function shellWords(line: Word): Word[] {
  if (typeof line !== 'string' || SPECIAL.test(line)) return quotedWords(bytesOf(line));
  const words: Word[] = [];
  for (let start = skipBlanks(line, 0); start < line.length;) {
    const space = line.indexOf(' ', start);
    const end = space === -1 ? line.length : space;
    words.push(line.slice(start, end));
    start = skipBlanks(line, end);
  }
  return words;
}

/** Works on bytes, because a value need not be text. */
function quotedWords(line: Buffer): Buffer[] {
  const unquoted = Buffer.allocUnsafe(line.length);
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
