import type { Extent } from './choose-history.ts';
import { type JournalCopy, Parts } from './object-names.ts';
import type { Repository } from './repository.ts';
import { hourOf, THINNED_MS } from './retention.ts';

/*
 * Journal copies are not numbered, so a missing copy leaves no visible gap. To reveal it, each copy names its
 * predecessor, and each piece of the log names the latest complete copy.
 */

const SLACK_MS = 3_600_000;

/**
 * Returns, in order, the `named` times for which `copies` has no copy. Copies that retention may have thinned
 * out do not count as missing.
 */
export async function missingCopies(
  repository: Repository,
  { history, seenMs }: Pick<Extent, 'history' | 'seenMs'>,
  copies: readonly JournalCopy[],
  named: Iterable<number>,
): Promise<number[]> {
  const present = new Set(copies.map(({ takenMs }) => takenMs));
  const isLarge = new Map<JournalCopy, boolean>();
  const missing: number[] = [];
  let next = 0;
  for (const takenMs of [...new Set(named)].filter((each) => !present.has(each)).sort((a, b) => a - b)) {
    while (next < copies.length && copies[next]!.takenMs < takenMs) next++;
    const later = copies[next];
    // Retention deletes a copy only in favour of a later copy of the same hour that has parts, and only after
    // `THINNED_MS`. `SLACK_MS` allows for thinning that ran after the history's last sign of life.
    const mayBeThinned =
      later !== undefined &&
      hourOf(later) === hourOf({ takenMs }) &&
      takenMs < seenMs - THINNED_MS + SLACK_MS;
    const heir = mayBeThinned ? later : undefined;
    if (heir !== undefined && !isLarge.has(heir)) {
      const { value: part } = await Parts.list(repository, history, heir.takenMs).next();
      isLarge.set(heir, part?.takenMs === heir.takenMs);
    }
    if (heir === undefined || isLarge.get(heir) !== true) missing.push(takenMs);
  }
  return missing;
}
