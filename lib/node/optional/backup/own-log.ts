import {
  type Base,
  type History,
  type Mark,
  markAt,
  type Piece,
  Pieces,
} from '../../../backup/object-names.ts';
import type { Repository } from '../../../backup/repository.ts';
import type { Index } from '../../../core/types.ts';
import { pause, throwIfAborted } from '../../../util/runtime.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';

/** How a history relates to the log of this node. */
export type Standing =
  /** Its last entry, `head`, is one of this log. */
  | { readonly is: 'own'; readonly head: Mark; readonly claim: number }
  /** The history ends before this log begins, so nothing can be compared, and no conflict is known. */
  | { readonly is: 'behind' }
  /** It has entries that this log never had. */
  | { readonly is: 'foreign' };

/** A search for the last piece first goes this many entries back. */
const FIRST_STEP = 1024;
/** A listing stops after this many pieces beyond the commit index: more would not change the result. */
const MOST_BEYOND = 1000;
const POLL_MS = 2;

/** The committed entries of this node, as a backup reads them. It works after the node's last turn, too. */
export class OwnLog {
  readonly #deps: Pick<CommonDeps, 'core' | 'log' | 'loop' | 'runtime'>;
  readonly #signal: AbortSignal;

  constructor(deps: Pick<CommonDeps, 'core' | 'log' | 'loop' | 'runtime'>, signal: AbortSignal) {
    this.#deps = deps;
    this.#signal = signal;
  }

  /** Resolves to committed records from `first` on, at least one; to null if the log no longer has them. */
  async read(first: Index, last: Index, maxBytes: number): Promise<Uint8Array | null> {
    const { core, log, loop, runtime } = this.#deps;
    // The followers can commit an entry before the leader's own disk has it.
    for (;;) {
      throwIfAborted(this.#signal);
      if (loop.stopped) log.poll();
      else loop.pollLog();
      if (first <= core.prevIndex) return null;
      if (first <= core.durableIndex) break;
      await pause(runtime, POLL_MS, this.#signal);
    }
    try {
      return (await log.read(first, Math.min(last, core.durableIndex), maxBytes)).bytes;
    } catch (error) {
      if (first <= core.prevIndex) return null;
      throw error;
    }
  }

  async markOf(index: Index): Promise<Mark | null> {
    const record = await this.read(index, index, 0);
    return record && markAt(record, 0);
  }

  /** Lists the last pieces of a history, without the hundreds of thousands before them. */
  async lastPieces(repository: Repository, history: History): Promise<Piece[]> {
    const { commitIndex } = this.#deps.core;
    for (let step = FIRST_STEP; ; step *= 8) {
      const pieces: Piece[] = [];
      let beyond = 0;
      for await (const piece of Pieces.list(repository, history, commitIndex - step)) {
        pieces.push(piece);
        if (piece.index > this.#deps.core.commitIndex && ++beyond === MOST_BEYOND) break;
      }
      if (step >= commitIndex || pieces.some(({ index }) => index <= commitIndex)) return pieces;
    }
  }

  /**
   * Compares the end of a history with this log. What was written under a lower claim than `claim` does not count against
   * it. `foreign` is certain only if this node still leads afterwards, because its successor's entries look foreign, too.
   */
  async compare(pieces: readonly Piece[], bases: readonly Base[], claim: number): Promise<Standing> {
    const { core } = this.#deps;
    let strangeClaim = -1;
    for (const mark of [...pieces.toReversed(), ...bases.toReversed()]) {
      const isOwn = await this.#has(mark);
      if (isOwn === false) strangeClaim = Math.max(strangeClaim, mark.claim);
      if (isOwn !== true) continue;
      const ownClaim = Math.max(claim, mark.claim);
      return strangeClaim >= ownClaim ? { is: 'foreign' } : { is: 'own', head: mark, claim: ownClaim };
    }
    const isLater = (pieces.at(-1) ?? bases.at(-1)!).term > core.termAt(core.prevIndex);
    return { is: strangeClaim >= 0 || isLater ? 'foreign' : 'behind' };
  }

  /** Resolves to null if the log no longer reaches back that far. */
  async #has({ index, term, crc }: Mark): Promise<boolean | null> {
    const { core } = this.#deps;
    if (index > core.commitIndex) return false;
    const own = await this.markOf(index);
    if (own !== null) return own.crc === crc;
    return index === core.prevIndex ? core.termAt(index) === term : null;
  }
}
