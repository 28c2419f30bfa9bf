/*
 * Reasons of failures that differ only in an address, a number or a quoted text have one pattern. Commands choose jobs by
 * it, so replicas must agree on it: it changes only with a level, and uses nothing that depends on the version of Unicode.
 */

const MAX_LENGTH = 1000;
const MAX_WORDS = 40;
const ANY = '…';
/** A quoted text belongs to its word, with its spaces. The apostrophe of "can't" opens no quote. */
const WORD = /(?:(?<![A-Za-z])'[^'\n]{0,200}'|"[^"\n]{0,200}"|[^ \t\r\n])+/g;
const VARIES = /[0-9@/"<]|(?<![A-Za-z])'/;
/** What can be an address, a number or a path inside a word. */
const TOKEN = /[A-Za-z0-9_.+%@/-]+/g;
const TOKEN_VARIES = /[0-9@/]/;
/** The statuses 429 and 500 are different failures, whereas the user IDs 429 and 500 are not. */
const STATUS = /^[1-5][0-9][0-9][:,.)]?$/;
const BEFORE_STATUS = /^\(?(?:[Ss]tatus|[Cc]ode|HTTP|SMTP|[Ee]rror):?$/;

/** A common status of failure in HTTP or SMTP, where the text around it says that it is one. */
const ANY_STATUS =
  /(?<=^|[:>] |\(|(?:status|code|http|http\/[0-9.]+|smtp|error|response|answered|returned|responded|replied|said|says|got|received|with)[":= ]{1,4})(?:40[0-9]|41[035]|42[1-9]|45[0-2]|50[0-4]|52[0-9]|55[0-4])(?![0-9a-z_@/-]|\.[0-9]| ms)|(?<= )[45][0-9][0-9](?= (?:bad|unauthorized|forbidden|too many|internal|service|gateway))/i;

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
  const kept = words.map((word, i) => (VARIES.test(word) && !isStatus(word, i) ? ANY : word));
  if (!saysNothing(kept)) return kept.join(' ');
  // Every word varies, as in JSON or a language without spaces. Mask only tokens, so that
  // `{"code":"declined"}` and `{"code":"busy"}` do not share a row and get discarded together.
  return words.join(' ').replace(TOKEN, (token) => (TOKEN_VARIES.test(token) ? ANY : token));
}

/**
 * Narrows the pattern of a reason to its status, as in `the API answered … [503]`; 0 stands for none. No plain pattern ends
 * like that, so a filter can take both kinds.
 */
export function patternWithStatus(reason: string): string {
  const [status = 0] = ANY_STATUS.exec(reason.slice(0, MAX_LENGTH)) ?? [];
  return `${patternOf(reason)} [${status}]`;
}

/** Returns the plain pattern for one of either kind. */
export function withoutStatus(pattern: string): string {
  return pattern.replace(/ \[[0-9]+\]$/, '');
}

/** Returns a text that is true of two reasons with this pattern: it keeps only the words in which they agree. */
export function commonReason(a: string, b: string, pattern: string): string {
  if (a === b) return a;
  const [ofA, ofB] = [wordsOf(a), wordsOf(b)];
  const shared = ofA.map((word, i) => (word === ofB[i] ? word : ANY));
  return ofA.length !== ofB.length || saysNothing(shared) ? pattern.replace(/ \[0\]$/, '') : shared.join(' ');
}

/** Whether a reason has this pattern. A plain one stands for all statuses. */
export function hasPattern(reason: string, pattern: string, hasStatuses: boolean): boolean {
  return (
    pattern ===
    (hasStatuses && withoutStatus(pattern) !== pattern ? patternWithStatus(reason) : patternOf(reason))
  );
}

/** Whether `text` is the reason of a row of the summary, and this reason is one that it stands for. */
export function isSummaryOf(text: string, reason: string, hasStatuses = false): boolean {
  if (!text.includes(ANY)) return false;
  const [shown, words] = [wordsOf(text), wordsOf(reason)];
  const fits = (word: string, i: number): boolean =>
    shown[i] === word || (shown[i] === ANY && VARIES.test(word));
  return (
    (shown.length === words.length && !saysNothing(shown) && words.every(fits)) ||
    hasPattern(reason, text, hasStatuses)
  );
}

function saysNothing(words: readonly string[]): boolean {
  return words.every((word) => word === ANY);
}

function wordsOf(reason: string): string[] {
  // Half a surrogate pair could not be sent back.
  const start = reason.slice(0, MAX_LENGTH).replace(/[\ud800-\udbff]$/, '');
  const words: string[] = start.match(WORD) ?? [];
  return words.length > MAX_WORDS ? [...words.slice(0, MAX_WORDS), ANY] : words;
}
