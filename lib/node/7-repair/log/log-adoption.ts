import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import {
  APPEND_HEADER_BYTES,
  decodeMessage,
  encodeAppendHeader,
} from '../../../../protocol/peer/peer-codec.ts';
import type { Append, EntryId } from '../../../core/types.ts';
import { bytesOfCopy, copyOfOffer, EntryCopies } from '../../../log/repair/entry-copies.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { SpaceGuard } from '../../1-sensors/disk-space/space-guard.ts';
import type { RecordBuffer } from '../../2-batch-writes/record-buffer.ts';
import type { EntryQueries } from './entry-queries.ts';

export interface LogAdoptionDeps extends Pick<CommonDeps, 'core' | 'loop' | 'options' | 'wake' | 'failed'> {
  readonly records: Pick<RecordBuffer, 'keep'>;
  readonly space: Pick<SpaceGuard, 'refuses'>;
}

/** The fetched entries stay in memory until the last one has arrived. */
const MAX_BYTES = 128 << 20;

/**
 * Lets an undamaged node that is behind fetch the newest entries from damaged nodes. The entries that those
 * nodes have lost may survive only in this node's snapshot. Only a leader can send a snapshot, and they would
 * never elect a node whose log is behind theirs.
 */
export class LogAdoption {
  readonly #deps: LogAdoptionDeps;
  readonly #queries: EntryQueries;
  #isRunning = false;

  constructor(deps: LogAdoptionDeps, queries: EntryQueries) {
    this.#deps = deps;
    this.#queries = queries;
  }

  /** Called when a peer cannot rebuild its damaged log, which ends at `end`. */
  begin(end: EntryId): void {
    if (this.#isRunning || !this.#deps.core.mayAdopt(end)) return;
    this.#isRunning = true;
    this.#adopt(end)
      .catch((error: unknown) => this.#deps.failed(error as Error))
      .finally(() => (this.#isRunning = false));
  }

  /** Goes backwards from `end` to an entry that this log has. */
  async #adopt(end: EntryId): Promise<void> {
    const { core } = this.#deps;
    const copies = new EntryCopies();
    const records: Uint8Array[] = [];
    let [next, bytes] = [end, 0];
    while (core.termAt(next.index) !== next.term) {
      if (next.index <= core.commitIndex || bytes > MAX_BYTES || !(await this.#fetch(copies, next, end)))
        return;
      records.push(bytesOfCopy(copies.wholeCopy(next)!));
      bytes += records.at(-1)!.length;
      next = { index: next.index - 1, term: copies.termBefore(next) };
    }
    this.#append(next, end, records.reverse(), bytes);
  }

  /** Resolves to whether `copies` has the entry, and the term before it. */
  async #fetch(copies: EntryCopies, entry: EntryId, end: EntryId): Promise<boolean> {
    const { core, loop } = this.#deps;
    const isKnown = (): boolean =>
      copies.wholeCopy(entry) !== null && (entry.index === 1 || copies.termBefore(entry) !== 0);
    for (const peer of this.#queries.peers) {
      if (isKnown() || loop.stopped || !core.mayAdopt(end)) break;
      const first = Math.max(1, Math.min(core.lastIndex, entry.index - 1));
      const offer = await this.#queries.ask(peer, { first, last: entry.index });
      for (const copy of offer?.copies ?? []) copies.add(copyOfOffer(copy, peer));
    }
    return isKnown();
  }

  #append(prev: EntryId, end: EntryId, parts: readonly Uint8Array[], bytes: number): void {
    const { core, loop, options, records, space, wake } = this.#deps;
    if (loop.stopped || !core.mayAdopt(end)) return;
    const fields = {
      term: end.term,
      prevIndex: prev.index,
      prevTerm: prev.term,
      commit: end.index,
      last: end.index,
    };
    const header = new ByteWriter(APPEND_HEADER_BYTES);
    encodeAppendHeader({ kind: 'append', ...fields, entries: [] }, bytes, parts.length, header);
    const frame = Buffer.concat([header.take(), ...parts]);
    const message = decodeMessage(frame, 0, frame.length) as Append;
    const first = space.refuses(message) ? 0 : core.adopt(message);
    if (first === 0) return;
    records.keep(message, first, frame, APPEND_HEADER_BYTES);
    options.logger.info(
      { first, last: end.index },
      'this node copied the newest log entries from nodes with damaged logs, so that it can become the leader',
    );
    core.campaignSoon();
    wake();
  }
}
