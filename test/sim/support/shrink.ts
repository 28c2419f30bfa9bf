/** The result of shrinking a failure. */
export interface Shrunk {
  /** Numbers of the faults that are needed for it. */
  readonly faults: readonly number[];
  /** The error that occurs with those faults alone. */
  readonly error: Error;
  /** Number of runs that it took to find them. */
  readonly runs: number;
}

/**
 * Reduces the faults of a failing run for as long as it still fails: first whole ranges are left out, then smaller
 * ones, and finally single faults (Zeller's ddmin). The run need not fail in the same way; the aim is to have fewer
 * faults to examine.
 *
 * `attempt` repeats the run with these faults only and returns its error, or null if there is none. `enough` is called
 * before each run and ends the search when it returns true.
 */
export async function shrink(
  attempt: (faults: ReadonlySet<number>) => Promise<Error | null> | Error | null,
  count: number,
  error: Error,
  enough: () => boolean = () => false,
): Promise<Shrunk> {
  let faults = Array.from({ length: count }, (_, i) => i + 1);
  let runs = 0;
  let left = error;
  for (let size = Math.ceil(faults.length / 2); size >= 1;) {
    let shorter = false;
    for (let at = 0; at < faults.length && !enough();) {
      const without = [...faults.slice(0, at), ...faults.slice(at + size)];
      runs++;
      const again = await attempt(new Set(without));
      if (again === null) {
        at += size;
        continue;
      }
      faults = without;
      left = again;
      shorter = true;
    }
    if (enough()) break;
    // Single faults are tried until none can be left out any more: one that was needed before may have become
    // unnecessary.
    if (size > 1) size = Math.ceil(size / 2);
    else if (!shorter) break;
  }
  return { faults, error: left, runs };
}
