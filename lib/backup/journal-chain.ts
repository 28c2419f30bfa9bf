import type { Extent } from './choose-history.ts';
import { type JournalCopy, Parts } from './object-names.ts';
import type { Repository } from './repository.ts';
import { hourOf, THINNED_MS } from './retention.ts';

/*
 * Copies of the journal have no indexes, so one that is missing leaves no hole. Instead, each copy names the one before it, and
 * each piece of the log the latest that was complete.
 */

const SLACK_MS = 3_600_000;

/** Returns the times that are `named`, and at which none of `copies` was taken, in order. Those that retention has thinned out do not count. */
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
    // Only a large copy of the same hour replaces another. Thinning runs some time after the last sign of life.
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
