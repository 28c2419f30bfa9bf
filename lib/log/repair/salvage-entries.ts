import type { EntryRange } from '../../../protocol/peer/peer-log-repair.ts';
import type { EntryId } from '../../core/types.ts';
import { type EntryCopies, type EntryCopy, nameOnly } from './entry-copies.ts';
import { LogAssembly } from './log-assembly.ts';

/** The entries after a snapshot, as far as any copies have them. */
export interface SalvagedEntries {
  /** One for each index. Those that are lost are not whole, and have a term that fits between their neighbours. */
  readonly entries: readonly EntryCopy[];
  readonly lost: readonly EntryRange[];
}

/** Puts together the log from `base` to `last`, and goes on past entries that have no good copy. */
export function salvageEntries(copies: EntryCopies, base: EntryId, last: EntryId): SalvagedEntries {
  const assembly = new LogAssembly(copies, base, last);
  for (
    let wanted = assembly.advance(1);
    wanted !== null && wanted.first <= wanted.last;
    wanted = assembly.advance(1)
  )
    assembly.skip((entry) => nameOnly(entry, 0));
  const entries = assembly.finish().entries.filter(({ index }) => index > base.index);
  const lost: { first: number; last: number }[] = [];
  for (const { index, isWhole } of entries) {
    const range = lost.at(-1);
    if (isWhole) continue;
    if (range?.last === index - 1) range.last = index;
    else lost.push({ first: index, last: index });
  }
  return { entries, lost };
}
