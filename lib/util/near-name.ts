/** Letters that are wrong, missing, too many or swapped in a name that was probably meant. */
const MAX_MISTAKES = 2;

/**
 * Returns the known name that was probably meant. Most mistakes concern upper and lower case, a missing unit, or up to
 * two letters.
 */
export function nearName(name: string, known: readonly string[]): string | undefined {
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
