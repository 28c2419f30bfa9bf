/** Returns a number with its noun, for a message: "1 entry", "2 entries". `many` is `one` with an s unless given. */
export function counted(count: number, one: string, many = `${one}s`): string {
  return `${count} ${count === 1 ? one : many}`;
}

/** Returns text from outside as one line, with those control characters escaped that a terminal would interpret. */
export function oneLine(text: string): string {
  return text.replace(/[\p{Cc}\u2028\u2029\u202a-\u202e\u2066-\u2069]/gu, (character) => {
    if (character === '\n') return '\\n';
    if (character === '\t') return '\\t';
    return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
  });
}

/** Text that a shell does not change. */
const PLAIN = /^[\w@%+=:,./-]+$/;

/** Makes a command line out of words, ready to be pasted into a shell: each word arrives unchanged. */
export function shellCommand(...words: readonly (string | number)[]): string {
  return words.map((word) => quoted(String(word))).join(' ');
}

function quoted(word: string): string {
  // cmd.exe knows no single quotes. A backslash is plain there, and a path cannot contain a double quote.
  if (process.platform === 'win32') return PLAIN.test(word.replaceAll('\\', '/')) ? word : `"${word}"`;
  return PLAIN.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;
}

/**
 * Removes spaces and quotes around the whole text. A shell does that, but `docker run --env-file`, lists in YAML (`-
 * CORDWOOD_ID="1"`, `- --id="1"`), files of settings and `set` on Windows pass both to the program.
 */
export function unquoted(text: string): string {
  return text
    .trim()
    .replace(/^(["'])(.*)\1$/s, '$2')
    .trim();
}

/** The most wrong, missing, extra or swapped letters with which a name is still recognised. */
const MAX_MISTAKES = 2;

/**
 * Returns the known name that was probably meant. Most mistakes concern upper and lower case, a missing unit, or up to
 * two letters.
 */
export function nearName(name: string, known: readonly string[]): string | undefined {
  // The comparison takes the product of both lengths, and the name may be megabytes that a client has sent.
  if (known.every((other) => name.length > other.length + MAX_MISTAKES)) return undefined;
  const lower = name.toLowerCase();
  const begun = known.find((other) => other.toLowerCase().startsWith(lower));
  if (begun !== undefined) return begun;
  const [nearest] = known
    .map((other) => ({ other, mistakes: mistakesBetween(lower, other.toLowerCase()) }))
    .filter(({ mistakes, other }) => mistakes <= MAX_MISTAKES && 2 * mistakes < other.length)
    .sort((a, b) => a.mistakes - b.mistakes);
  return nearest?.other;
}

/** The edit distance in which two swapped neighbours are one mistake. */
function mistakesBetween(a: string, b: string): number {
  const rows: number[][] = [Array.from({ length: b.length + 1 }, (_, j) => j)];
  for (let i = 1; i <= a.length; i++) {
    const row = [i];
    for (let j = 1; j <= b.length; j++) {
      const same = a[i - 1] === b[j - 1];
      let least = Math.min(rows[i - 1]![j]! + 1, row[j - 1]! + 1, rows[i - 1]![j - 1]! + (same ? 0 : 1));
      if (i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1])
        least = Math.min(least, rows[i - 2]![j - 2]! + 1);
      row.push(least);
    }
    rows.push(row);
  }
  return rows[a.length]![b.length]!;
}

/** Returns `node 1`, or `nodes 1, 2 and 3`. */
export function namedNodes(ids: readonly number[]): string {
  return ids.length === 1 ? `node ${ids[0]!}` : `nodes ${ids.slice(0, -1).join(', ')} and ${ids.at(-1)!}`;
}

/** Lists the first `most` IDs. The default suits scripts, which often read the output into a buffer of 1 MiB. */
export function idsText(ids: readonly (number | string)[], most: number = 2000): string {
  return `${ids.slice(0, most).join(', ')}${ids.length > most ? ', …' : ''}`;
}

/** The message for an option that is given twice, although it takes one value. */
export function repeatedOption(flag: string): string {
  return `${flag} takes one value, but is given twice: remove one, or run the command once for each`;
}
