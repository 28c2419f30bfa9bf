import type { Index } from '../../../core/types.ts';
import type { LogSlice } from '../../../log/log-store.ts';
import { bytesOfCopy, copyOfOffer, EntryCopies } from '../../../log/repair/entry-copies.ts';
import { pause } from '../../../util/runtime.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { EntryQueries } from './entry-queries.ts';
import { logGuesses } from './log-guesses.ts';

/** In election timeouts: how long an entry that the disk does not deliver is tried again. */
const RETRY_TIMEOUTS = 10;

type EntryFetchDeps = Pick<CommonDeps, 'log' | 'loop' | 'options'>;

export interface EntryCounts {
  repairedEntries: number;
  repairedEntryBytes: number;
}

/**
 * Supplies an entry that a running node cannot read from its log: for itself, for a follower or for the continuous backup.
 * The file stays as it is until the scrubber finds the damage. A snapshot now would drop the entries that the reader needs.
 */
export class EntryFetch {
  readonly #deps: EntryFetchDeps;
  readonly #queries: EntryQueries;
  readonly #counts: EntryCounts;

  constructor(deps: EntryFetchDeps, queries: EntryQueries, counts: EntryCounts) {
    this.#deps = deps;
    this.#queries = queries;
    this.#counts = counts;
  }

  async fetch(index: Index): Promise<LogSlice | null> {
    const { loop, options } = this.#deps;
    const { electionTimeoutMs, heartbeatMs, runtime } = options;
    const untilMs = runtime.now() + RETRY_TIMEOUTS * electionTimeoutMs;
    for (;;) {
      const slice = await this.#tryAll(index);
      if (slice !== 'unread') return slice;
      if (loop.stopped || runtime.now() >= untilMs) return null;
      await pause(runtime, heartbeatMs);
    }
  }

  async #tryAll(index: Index): Promise<LogSlice | 'unread' | null> {
    const { log, options } = this.#deps;
    const range = { first: index, last: index };
    const own = (await log.offer(range)).copies.find((copy) => copy.index === index);
    if (own === undefined) return null;
    const copies = new EntryCopies();
    copies.add(copyOfOffer(own, 0));
    let whole = copies.wholeCopy(own);
    const silent = new Set(this.#queries.members);
    for (const peer of this.#queries.peers) {
      if (whole !== null) break;
      const answer = await this.#queries.ask(peer, range);
      if (answer !== null) silent.delete(peer);
      for (const copy of answer?.copies ?? []) copies.add(copyOfOffer(copy, peer));
      whole = copies.wholeCopy(own);
    }
    if (silent.size === 0) copies.lastResortFrom = index;
    whole ??= copies.wholeCopy(own);
    if (whole === null) return own.record.length === 0 ? 'unread' : null;
    if (whole.doubt !== undefined) logGuesses(options.logger, [{ index }]);
    // It is no repair if this node's own copy is whole after all, because the failed read was transient.
    if (whole.witness !== 0) {
      this.#counts.repairedEntries++;
      this.#counts.repairedEntryBytes += whole.size;
      options.logger.error(
        { index },
        'damage at rest: a damaged log entry has been corrected, or fetched from a peer',
      );
    }
    return { ...range, bytes: bytesOfCopy(whole) };
  }
}
