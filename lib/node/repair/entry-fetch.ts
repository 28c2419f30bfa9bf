import type { OfferedCopy } from '../../../protocol/peer/peer-log-repair.ts';
import type { Index } from '../../core/types.ts';
import type { LogSlice } from '../../log/log-store.ts';
import { bytesOfCopy, copyOfOffer, EntryCopies } from '../../log/repair/entry-copies.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { EntryQuestions } from './entry-questions.ts';
import type { LogRepair } from './log-repair.ts';

export interface EntryFetchDeps extends Pick<CommonDeps, 'log' | 'options'> {
  readonly entryQuestions: Pick<EntryQuestions, 'ask' | 'peers'>;
  readonly logRepair: Pick<LogRepair, 'counts'>;
}

/**
 * Supplies an entry that a running node cannot read from its log: for itself, for a follower or for the continuous backup.
 * The file stays as it is until the scrubber finds the damage. A snapshot now would cost that reader the entries it is after.
 */
export class EntryFetch {
  readonly #deps: EntryFetchDeps;

  constructor(deps: EntryFetchDeps) {
    this.#deps = deps;
    deps.log.fetchEntry = (index) => this.#fetch(index);
  }

  async #fetch(index: Index): Promise<LogSlice | null> {
    const { entryQuestions, log, logRepair, options } = this.#deps;
    const range = { first: index, last: index };
    const own = (await log.offer(range)).copies.find((copy) => copy.index === index);
    if (own === undefined) return null;
    const copies = new EntryCopies();
    const take = (offered: readonly OfferedCopy[], witness: number): LogSlice | null => {
      for (const copy of offered) copies.add(copyOfOffer(copy, witness));
      const whole = copies.wholeCopy(own);
      return whole && { ...range, bytes: bytesOfCopy(whole) };
    };
    const corrected = take([own], 0);
    if (corrected !== null) return corrected;
    for (const peer of entryQuestions.peers) {
      const slice = take((await entryQuestions.ask(peer, range))?.copies ?? [], peer);
      if (slice === null) continue;
      logRepair.counts.repairedEntries++;
      logRepair.counts.repairedEntryBytes += slice.bytes.length;
      options.logger.error(
        { index, peer },
        'damage at rest: an entry of the log has been fetched from another node',
      );
      return slice;
    }
    return null;
  }
}
