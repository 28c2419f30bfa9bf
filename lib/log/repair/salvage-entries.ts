import type { EntryRange } from '../../../protocol/peer/peer-log-repair.ts';
import type { EntryId, Index } from '../../core/types.ts';
import type { EntryCopies, EntryCopy } from './entry-copies.ts';
import { LogAssembly } from './log-assembly.ts';

/** The entries after a snapshot, as far as any copies have them. */
export interface SalvagedEntries {
  /** One for each index. Those that are lost are not whole, and have a term that fits between their neighbours. */
  readonly entries: readonly EntryCopy[];
  readonly lost: readonly EntryRange[];
  /**
   * Entries whose term had to be guessed. Lost entries may have replaced them, and some of the entries before
   * them.
   */
  readonly guessed: readonly Index[];
}

/** Assembles the log from `base` to `last`, and continues past entries that have no good copy. */
export function salvageEntries(copies: EntryCopies, base: EntryId, last: EntryId): SalvagedEntries {
  const guessed: Index[] = [];
  const assembly = new LogAssembly(copies, base, last);
  for (
    let wanted = assembly.advance(1);
    wanted !== null && wanted.first <= wanted.last;
    wanted = assembly.advance(1)
  )
    if (assembly.skip()) guessed.unshift(wanted.last);
  const entries = assembly.finish().entries.filter(({ index }) => index > base.index);
  const lost: { first: number; last: number }[] = [];
  for (const { index, isWhole } of entries) {
    const range = lost.at(-1);
    if (isWhole) continue;
    if (range?.last === index - 1) range.last = index;
    else lost.push({ first: index, last: index });
  }
  return { entries, lost, guessed };
}
