/** Text that a shell does not change. */
const PLAIN = /^[\w@%+=:,./-]+$/;

/** Makes a command line out of words, ready to be pasted into a shell: each word arrives unchanged. */
export function shellCommand(...words: readonly (string | number)[]): string {
  return words.map((word) => quoted(String(word))).join(' ');
}

function quoted(word: string): string {
  return PLAIN.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;
}
