import type { TermTail } from '../../../../protocol/peer/term-tails.ts';
import type { Index } from '../../../core/types.ts';
import type { EntryEffects } from '../../../machine/effects.ts';
import { EFFECTS_LEVEL } from '../../../machine/engine-levels.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { AnswerRecorder } from '../../0-base/opened/answer-recorder.ts';
import type { EffectsExchange } from './effects-exchange.ts';

/** Far more entries than a leader makes between two comparisons. */
const MAX_ENTRIES = 4096;
const MAX_TAILS = 16;

export interface UncheckedTailsDeps extends Pick<CommonDeps, 'id' | 'core' | 'state'> {
  readonly effectsExchange: Pick<EffectsExchange, 'agreed'>;
  readonly answerRecorder: Pick<AnswerRecorder, 'readTails' | 'storeTails'> | null;
}

/**
 * Remembers what this node has done with the last entries of each term, until all members have agreed with it. The leader
 * of that term may have answered them and died before anyone compared. If it returns when the log has been compacted, it
 * has no sum in common with any other node, and a snapshot would replace its answers unnoticed. So the tails outlast
 * restarts, and travel with snapshots.
 */
export class UncheckedTails {
  readonly #deps: UncheckedTailsDeps;
  /** Oldest first. */
  #tails: readonly TermTail[];
  /** The tails of the snapshot that is being received. */
  #offered: readonly TermTail[] = [];
  /** Set while the file of tails is kept because it could not be read. Its tails end at this entry or before. */
  #unreadThrough: Index | null;

  constructor(deps: UncheckedTailsDeps) {
    this.#deps = deps;
    const stored = deps.answerRecorder?.readTails();
    this.#tails = stored ?? [];
    this.#unreadThrough = stored === null ? deps.state.appliedIndex : null;
    // Entries that the start has not checked will run again, perhaps with other code.
    this.#keep((tail) => lastOf(tail) <= deps.state.appliedIndex);
  }

  /** The tails that go with the snapshot of `index`. A new leader may have to send it before it can end the last term. */
  through(index: Index): TermTail[] {
    return cut([...this.#tails, ...this.#tailAt(this.#deps.state.appliedIndex)], index);
  }

  /** Called when the entry at `index` has been applied. */
  applied(index: Index): void {
    const { core } = this.#deps;
    if (core.termAt(index) === core.termAt(index - 1)) return;
    const added = this.#tailAt(index - 1);
    if (added.length > 0) this.#store([...this.#tails, ...added]);
  }

  /** Called when a peer has had the same sum as this node. */
  agreed(): void {
    if (this.#unreadThrough !== null && this.#checkedIndex >= this.#unreadThrough) this.#replaceUnread();
    if (this.#tails.length === 0) return;
    const checkedIndex = this.#checkedIndex;
    this.#keep((tail) => lastOf(tail) > checkedIndex);
  }

  clear(): void {
    this.#keep(() => false);
    this.#replaceUnread();
  }

  /** Called with the tails of another node's snapshot. Returns the first entry that this node has answered differently. */
  offered(tails: readonly TermTail[]): EntryEffects | undefined {
    const { core, state } = this.#deps;
    this.#offered = tails;
    return state.effects!.history.find(
      ({ index, digest, isAnswered }) =>
        isAnswered &&
        tails.some(
          ({ term, first, digests }) =>
            (digests[index - first] ?? digest) !== digest && mayBeOf(term, core.termAt(index)),
        ),
    );
  }

  /** Called when a snapshot has replaced the state. */
  installed(isOwn: boolean): void {
    const tails = cut(isOwn ? this.#tails : this.#offered, this.#deps.state.appliedIndex);
    if (tails.length + this.#tails.length > 0) this.#store(tails);
    this.#replaceUnread();
  }

  #replaceUnread(): void {
    if (this.#unreadThrough === null) return;
    this.#unreadThrough = null;
    this.#store([...this.#tails]);
  }

  /** All other members have agreed with this node up to this entry. */
  get #checkedIndex(): Index {
    const { core, effectsExchange, id: own } = this.#deps;
    const others = core.config.members.filter(({ id }) => id !== own);
    return Math.min(...others.map(({ id }) => effectsExchange.agreed.get(id) ?? 0));
  }

  /** Returns the tail that ends with entry `last`, unless no command or timer has run in it. */
  #tailAt(last: Index): TermTail[] {
    const { core, state } = this.#deps;
    if (state.engineLevel < EFFECTS_LEVEL) return [];
    const term = core.termAt(last);
    const after = Math.max(last - MAX_ENTRIES, this.#checkedIndex, ...this.#tails.map(lastOf));
    const run = state.effects!.history.filter(
      ({ index }) => index > after && index <= last && mayBeOf(term, core.termAt(index)),
    );
    if (term < 0 || run.every(({ records }) => records.length === 0)) return [];
    return [{ term, first: run[0]!.index, digests: run.map(({ digest }) => digest) }];
  }

  #keep(isKept: (tail: TermTail) => boolean): void {
    if (!this.#tails.every(isKept)) this.#store(this.#tails.filter(isKept));
  }

  #store(tails: TermTail[]): void {
    // Drop tails from the middle. The oldest date from when the missing member left, and must outlast any
    // number of elections.
    tails.splice(MAX_TAILS / 2, tails.length - MAX_TAILS);
    this.#tails = tails;
    if (this.#unreadThrough === null) this.#deps.answerRecorder?.storeTails(tails);
  }
}

function lastOf({ first, digests }: TermTail): Index {
  return first + digests.length - 1;
}

/** The log does not know the term of an entry that has been compacted. */
function mayBeOf(term: number, termInLog: number): boolean {
  return termInLog === term || termInLog < 0;
}

function cut(tails: readonly TermTail[], last: Index): TermTail[] {
  return tails
    .filter(({ first }) => first <= last)
    .map((tail) => ({ ...tail, digests: tail.digests.slice(0, last + 1 - tail.first) }));
}
