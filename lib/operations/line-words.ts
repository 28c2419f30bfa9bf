import { Buffer, isUtf8 } from 'node:buffer';
import { malformed } from './operation-request.ts';

/* Splits the lines of `cordwood nc` into words. */

/**
 * A word or a line. It is given as bytes if it may not be text, and otherwise preferably as a string, which is much cheaper
 * to cut and compare. A line is a string only if it is ASCII.
 */
export type Word = string | Buffer;

/** Returns one character for each byte of a line. */
export function charsOf(line: Word): string {
  return typeof line === 'string' ? line : line.toString('latin1');
}

export function bytesOf(word: Word): Buffer {
  return typeof word === 'string' ? Buffer.from(word) : word;
}

/** Returns the beginning of a word that may have megabytes. */
export function headOf(word: Word, length: number, encoding: 'utf8' | 'latin1' = 'utf8'): string {
  return typeof word === 'string' ? word.slice(0, length) : word.toString(encoding, 0, length);
}

/** @throws CordwoodError `MALFORMED` */
export function textOf(word: Word, what: string): string {
  if (typeof word === 'string') return word;
  if (!isUtf8(word)) throw malformed(`${what} is not UTF-8`);
  return word.toString();
}

const TAB = 0x09;
const SPACE = 0x20;
const QUOTE = 0x22;
const BACKSLASH = 0x5c;

/** A word that may name a command, in lower case, and where it ends in its line. */
export interface Keyword {
  readonly word: string;
  readonly end: number;
}

export function keywordOf(chars: string, from = 0): Keyword {
  const start = skipBlanks(chars, from);
  let end = start;
  while (end < chars.length && !isBlank(chars.charCodeAt(end))) end++;
  return { word: chars.slice(start, Math.min(end, start + 40)).toLowerCase(), end };
}

/**
 * Splits a line at spaces, beginning with its keyword. After `most` further words, all that follows the next space is one more
 * word, unchanged.
 *
 * @throws CordwoodError `MALFORMED`
 */
export function lineWords(line: Word, { word, end }: Keyword, most: number = Infinity): Word[] {
  const chars = charsOf(line);
  const { length } = chars;
  const words: Word[] = [word];
  while (words.length <= most) {
    const start = skipBlanks(chars, end);
    if (start === length) return words;
    if (chars.charCodeAt(start) === QUOTE) {
      for (end = start + 1; end < length && chars.charCodeAt(end) !== QUOTE;)
        end += chars.charCodeAt(end) === BACKSLASH ? 2 : 1;
      end = Math.min(end + 1, length);
      if (end < length && chars.charCodeAt(end) !== SPACE)
        throw malformed('a space is missing after a word in quotes');
      words.push(unquoted(partOf(line, start, end)));
      continue;
    }
    end = chars.indexOf(' ', start);
    if (end === -1) end = length;
    words.push(partOf(line, start, end));
  }
  if (end < length) words.push(partOf(line, end + 1, length));
  return words;
}

export function partOf(line: Word, start: number, end: number): Word {
  return typeof line === 'string' ? line.slice(start, end) : line.subarray(start, end);
}

function unquoted(word: Word): string {
  const text = textOf(word, 'a word in quotes');
  try {
    return JSON.parse(text) as string;
  } catch {
    throw malformed('a word in quotes is not a JSON string');
  }
}

export function skipBlanks(chars: string, at: number): number {
  while (at < chars.length && isBlank(chars.charCodeAt(at))) at++;
  return at;
}

function isBlank(code: number): boolean {
  return code === SPACE || code === TAB;
}
