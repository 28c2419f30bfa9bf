/*
 * Reasons of failures that differ only in an address, a number or a quoted text have one pattern. Commands choose jobs by
 * it, so replicas must agree on it: it must never change, and uses nothing that depends on the version of Unicode.
 */

const MAX_LENGTH = 1000;
const MAX_WORDS = 40;
const ANY = '…';
/** A quoted text belongs to its word, with its spaces. The apostrophe of "can't" opens no quote. */
const WORD = /(?:(?<![A-Za-z])'[^'\n]{0,200}'|"[^"\n]{0,200}"|[^ \t\r\n])+/g;
const VARIES = /[0-9@/"<]|(?<![A-Za-z])'/;
/** 429 and 500 are different troubles, unlike the users 429 and 500. */
const STATUS = /^[1-5][0-9][0-9][:,.)]?$/;
const BEFORE_STATUS = /^\(?(?:[Ss]tatus|[Cc]ode|HTTP|SMTP|[Ee]rror):?$/;

/** Returns a reason without the lines of its stack. */
export function withoutStack(reason: string): string {
  const at = reason.indexOf('\n    at ');
  return at === -1 ? reason : reason.slice(0, at);
}

/** Returns what a reason has in common with others of its kind, such as `550 no mailbox for …`. */
export function patternOf(reason: string): string {
  const words = wordsOf(reason);
  const isStatus = (word: string, i: number): boolean =>
    STATUS.test(word) && (i === 0 || BEFORE_STATUS.test(words[i - 1]!));
  return words.map((word, i) => (VARIES.test(word) && !isStatus(word, i) ? ANY : word)).join(' ');
}

/** Returns a text that is true of two reasons with this pattern: it keeps only the words in which they agree. */
export function commonReason(a: string, b: string, pattern: string): string {
  if (a === b) return a;
  const [ofA, ofB] = [wordsOf(a), wordsOf(b)];
  return ofA.length === ofB.length ? ofA.map((word, i) => (word === ofB[i] ? word : ANY)).join(' ') : pattern;
}

function wordsOf(reason: string): string[] {
  // Half a surrogate pair could not be sent back.
  const start = reason.slice(0, MAX_LENGTH).replace(/[\ud800-\udbff]$/, '');
  const words: string[] = start.match(WORD) ?? [];
  return words.length > MAX_WORDS ? [...words.slice(0, MAX_WORDS), ANY] : words;
}
