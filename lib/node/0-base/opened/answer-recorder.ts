import type { TermTail } from '../../../../protocol/peer/term-tails.ts';
import type { Index, Term } from '../../../core/types.ts';
import type { AnswerFiles, AnswerRecord, Divergence } from '../../../log/directory/answer-files.ts';
import type { LogStore } from '../../../log/log-store.ts';
import type { Effects } from '../../../machine/effects.ts';
import type { ReplicatedState } from '../../../machine/sessions/replicated-state.ts';
import type { Logger } from '../../../util/logger.ts';
import { compare, MAX_RECALLED } from './answer-records.ts';

/** The records of an earlier process that its successor's start has not checked. */
export interface Unchecked {
  readonly through: Index;
  /** What to do if this code differs. */
  readonly nextStep: string;
}

export interface AnswerRecorderDeps {
  readonly state: ReplicatedState;
  readonly unchecked?: Unchecked;
  readonly files: AnswerFiles;
  readonly effects: Effects;
  readonly log: Pick<LogStore, 'snapshots'>;
  readonly logger: Logger;
  /** What an earlier process has noted, if the replay has not made the state right. */
  readonly divergence: Divergence | null;
}

/**
 * Stores what the commands of each applied entry did, for `replayChecked` at the next start. A disk that refuses does not
 * stop the node: the records are a safeguard, and clients must be able to make room on a full disk.
 */
export class AnswerRecorder {
  /** Set from when the state is found to be wrong until it has been replaced, also across restarts. */
  divergence: Divergence | null;
  /** Returns the entry after which the records are still needed, although a snapshot may cover them. */
  keepsAfter: () => Index = () => Infinity;
  readonly #deps: AnswerRecorderDeps;
  #coveredIndex: Index = 0;
  /** While entries run again: the next record, and those after it. */
  #earlier: { next: AnswerRecord; readonly rest: Iterator<AnswerRecord, void> } | null = null;
  /** The records from this entry on are wrong, and the disk has not let them be removed yet. */
  #staleIndex: Index = Infinity;
  #staleFlushes = 0;
  #isFailing = false;
  #isUnreadable = false;

  constructor(deps: AnswerRecorderDeps) {
    this.#deps = deps;
    this.divergence = deps.divergence;
    if (deps.unchecked !== undefined && deps.state.pager.lost === null) this.#reread();
  }

  /** Whether this code may yet be refused, so that the code before it must be able to start. */
  get isChecking(): boolean {
    const { state, unchecked } = this.#deps;
    return unchecked !== undefined && (state.pager.lost !== null || state.appliedIndex < unchecked.through);
  }

  /** Applies the entry at `index`, and records what it does unless that is known. */
  run(index: Index, term: Term, isAnswered: boolean, apply: () => void): void {
    const { effects, files, state, unchecked } = this.#deps;
    const earlier = this.#earlierOf(index, term);
    let isWhole = false;
    try {
      if (earlier !== null && index <= (unchecked?.through ?? 0))
        compare(apply, effects, earlier, unchecked!.nextStep);
      else apply();
      isWhole = true;
    } finally {
      const digests = effects.digests.buffer.subarray(0, effects.digests.position);
      const isSame = isWhole && earlier?.isWhole === true && Buffer.compare(digests, earlier.digests) === 0;
      if (isSame && earlier.isAnswered) effects.noteAnswered();
      // A command that could not read a page has not done what it will do at the next start.
      if (!isSame && state.pager.failure === null && (isWhole || digests.length > 0))
        files.add({ index, term, isWhole, isAnswered, digests });
    }
  }

  /** Called when a snapshot has replaced the state. `isOwn`: the log is now applied again. */
  installed(isOwn: boolean): void {
    this.#earlier = null;
    if (this.divergence !== null) {
      this.divergence = null;
      this.#try(() => this.#deps.files.endDivergence(0));
    } else if (isOwn) this.#reread();
  }

  /**
   * Drops the records from entry `index` on, before this node agrees to refuse a command of that entry.
   * Without that command, later ones may have different results, which the next start would mistake for
   * changed code.
   */
  dropFrom(index: Index): void {
    const { files } = this.#deps;
    this.#earlier = null;
    this.flush();
    const wasStale = this.#staleIndex < Infinity;
    this.#staleIndex = Math.min(this.#staleIndex, index);
    this.#staleFlushes = 0;
    this.#try(() => {
      if (wasStale || files.from(index).next().done !== true) this.#removeStale();
      this.#staleIndex = Infinity;
    });
  }

  /** See `AnswerFiles.between`. A file that cannot be read must not stop the backup of the entries themselves. */
  between(first: Index, last: Index): AnswerRecord[] {
    try {
      const records = this.#deps.files.between(first, Math.min(last, this.#staleIndex - 1));
      this.#isUnreadable = false;
      return records;
    } catch (error) {
      const text =
        'the recorded results of commands cannot be read, so a restore could not verify its replay against them';
      if (!this.#isUnreadable) this.#deps.logger.warn({ err: error, first, last }, text);
      this.#isUnreadable = true;
      return [];
    }
  }

  /** Must be called before the answers of the added entries leave. */
  flush(): void {
    this.#try(() => {
      const { files } = this.#deps;
      const covered = this.#unneededIndex;
      if (covered > this.#coveredIndex) files.removeThrough((this.#coveredIndex = covered));
      files.flush();
      // Retry with exponential backoff, because each attempt reads all records.
      if (this.#staleIndex < Infinity && Number.isInteger(Math.log2(++this.#staleFlushes)))
        this.#removeStale();
    });
  }

  /** Returns null if the disk fails. */
  readTails(): TermTail[] | null {
    let tails: TermTail[] | null = null;
    this.#try(() => (tails = this.#deps.files.readTails()));
    return tails;
  }

  storeTails(tails: readonly TermTail[]): void {
    this.#try(() => this.#deps.files.storeTails(tails));
  }

  noteDivergence(divergence: Divergence): void {
    this.divergence = divergence;
    this.#try(() => this.#deps.files.noteDivergence(divergence));
  }

  close(): void {
    if (this.#staleIndex < Infinity) this.#try(() => this.#removeStale());
    this.#try(() => {
      this.#deps.files.close();
      this.#deps.files.removeThrough(this.#unneededIndex);
    });
  }

  get #unneededIndex(): Index {
    return Math.min(this.#deps.log.snapshots.latest?.meta.index ?? 0, this.keepsAfter());
  }

  #removeStale(): void {
    this.#earlier = null;
    this.#deps.files.removeFrom(this.#staleIndex);
    this.#staleIndex = Infinity;
  }

  /**
   * Reloads the records after a snapshot was loaded. Loading it forgets which entries this node has answered,
   * which decides whose history wins a dispute.
   */
  #reread(): void {
    const { effects, files, state } = this.#deps;
    this.#try(() => {
      const last = state.appliedIndex;
      const covered = files.between(Math.max(1, last - MAX_RECALLED), Math.min(last, this.#staleIndex - 1));
      // After a gap, the state may have come from another node.
      for (const [i, { index, digests, isAnswered }] of covered.entries())
        if (last - index === covered.length - 1 - i) effects.recall(index, digests, isAnswered);
      this.#advance(files.from(last + 1));
    });
  }

  #earlierOf(index: Index, term: Term): AnswerRecord | null {
    while (this.#earlier !== null && this.#earlier.next.index <= index) {
      const { next, rest } = this.#earlier;
      this.#try(() => this.#advance(rest));
      if (next.index === index && next.term === term && index < this.#staleIndex) return next;
    }
    return null;
  }

  #advance(rest: Iterator<AnswerRecord, void>): void {
    this.#earlier = null;
    const { done, value } = rest.next();
    if (done !== true) this.#earlier = { next: value, rest };
  }

  #try(action: () => void): void {
    try {
      action();
      this.#isFailing = false;
    } catch (error) {
      const text =
        'the results of commands cannot be recorded, so a restart with ' +
        'different code could not verify its replay against them';
      if (!this.#isFailing) this.#deps.logger.warn({ err: error }, text);
      this.#isFailing = true;
    }
  }
}
