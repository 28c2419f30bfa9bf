import type { TermTail } from '../../../protocol/peer/term-tails.ts';
import type { Index, Term } from '../../core/types.ts';
import type { AnswerFiles, AnswerRecord, Divergence } from '../../log/directory/answer-files.ts';
import type { LogStore } from '../../log/log-store.ts';
import type { Effects } from '../../machine/effects.ts';
import type { Logger } from '../../util/logger.ts';

export interface AnswerRecorderDeps {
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
  #isFailing = false;
  #isUnreadable = false;

  constructor(deps: AnswerRecorderDeps) {
    this.#deps = deps;
    this.divergence = deps.divergence;
  }

  get files(): Pick<AnswerFiles, 'path'> {
    return this.#deps.files;
  }

  /** Called after the entry at `index`. If it is not whole, the machine has failed in it. */
  add(index: Index, term: Term, isWhole: boolean, isAnswered: boolean): void {
    const { effects, files } = this.#deps;
    const digests = effects.digests.buffer.subarray(0, effects.digests.position);
    if (isWhole || digests.length > 0) files.add({ index, term, isWhole, isAnswered, digests });
  }

  /** See `AnswerFiles.between`. A file that cannot be read must not stop the backup of the entries themselves. */
  between(first: Index, last: Index): AnswerRecord[] {
    try {
      const records = this.#deps.files.between(first, last);
      this.#isUnreadable = false;
      return records;
    } catch (error) {
      const text = 'the answers of commands cannot be read, so a restore would not check them';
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
    });
  }

  readTails(): TermTail[] {
    let tails: TermTail[] = [];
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

  /** Called when another node's snapshot has replaced the state. */
  endDivergence(): void {
    if (this.divergence === null) return;
    this.divergence = null;
    this.#try(() => this.#deps.files.endDivergence(0));
  }

  close(): void {
    this.#try(() => {
      this.#deps.files.close();
      this.#deps.files.removeThrough(this.#unneededIndex);
    });
  }

  get #unneededIndex(): Index {
    return Math.min(this.#deps.log.snapshots.latest?.meta.index ?? 0, this.keepsAfter());
  }

  #try(action: () => void): void {
    try {
      action();
      this.#isFailing = false;
    } catch (error) {
      const text =
        'the answers of commands cannot be recorded, so a restart with other code would not check them';
      if (!this.#isFailing) this.#deps.logger.warn({ err: error }, text);
      this.#isFailing = true;
    }
  }
}
