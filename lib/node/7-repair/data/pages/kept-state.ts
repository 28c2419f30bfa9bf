import type { Index } from '../../../../core/types.ts';
import { pause } from '../../../../util/runtime.ts';
import type { CommonDeps } from '../../../1-sensors/common-deps.ts';
import type { DraftSnapshot } from '../../../3-apply-writes/snapshots/snapshot-content.ts';
import type { AnswerCheck } from '../../../3-apply-writes/answers/answer-check.ts';
import type { Applier } from '../../../3-apply-writes/apply/applier.ts';
import type { Snapshots } from '../../../3-apply-writes/snapshots/snapshots.ts';

export interface KeptStateDeps extends Pick<
  CommonDeps,
  'core' | 'log' | 'loop' | 'options' | 'state' | 'wake'
> {
  readonly answers: Pick<AnswerCheck, 'mayDiffer' | 'isWrong'>;
  readonly applier: Pick<Applier, 'applied'>;
  readonly snapshots: Pick<Snapshots, 'isRunning' | 'draft'>;
}

const ATTEMPTS = 4;
const NOT_KEPT =
  'the state from before the page repair cannot be kept as a ' +
  'fallback, so this node relies on its snapshot and its log';

/**
 * Keeps the state that a rewind abandons, until the replay has reached it again. The replay can fail, because
 * a page that a command once read may have been damaged since. If that has happened on all members, only the
 * kept state has the effects of that command, which was acknowledged.
 */
export class KeptState {
  isCommitting = false;
  readonly #deps: KeptStateDeps;
  #draft: DraftSnapshot | null = null;
  #isSaving = false;

  constructor(deps: KeptStateDeps) {
    this.#deps = deps;
  }

  /** The last entry of the kept state; 0 if there is none. */
  get index(): Index {
    return this.#draft?.index ?? 0;
  }

  get isBusy(): boolean {
    return this.#isSaving || this.isCommitting;
  }

  /**
   * Called before a rewind. Never rejects, because a failure to keep the state must not prevent the rewind
   * that the repair needs.
   */
  async save(): Promise<void> {
    const { answers, applier, core, log, options, state } = this.#deps;
    const { meta, pages = [] } = log.snapshots.latest!;
    const isWhole = state.pager.failure === null && !core.installing && !answers.mayDiffer;
    if (!isWhole || pages.length === 0 || applier.applied <= Math.max(meta.index, this.index)) return;
    this.#isSaving = true;
    try {
      this.#replace(await this.#write());
    } catch (err) {
      options.logger.warn({ err }, NOT_KEPT);
    }
    this.#isSaving = false;
  }

  /** `isRewinding`: the state is about to go back. */
  turn(isRewinding: boolean): void {
    if (this.#draft === null || this.isBusy) return;
    const { answers, applier, options, state } = this.#deps;
    const { pager } = state;
    const isBack = applier.applied >= this.index && pager.failure === null && !isRewinding;
    if (isBack || answers.isWrong) this.#replace(null);
    // The replay writes the same data again, and would wait forever for the disk space that the kept files
    // occupy.
    else if (pager.isBehind && (pager.isFull || pager.room.level === 'full')) {
      options.logger.warn({ code: 'DISK_FULL' }, NOT_KEPT);
      this.#replace(null);
    }
  }

  /** Makes the kept state the node's snapshot, as soon as that is allowed. Call it until `onDone` is called. */
  commit(onDone: () => void): void {
    const { core, options, snapshots, wake } = this.#deps;
    const { index } = this;
    if (this.#draft === null || this.isBusy || snapshots.isRunning) return;
    // See `Snapshots.maybeTake`.
    if (index > core.durableIndex || !core.hardStateDurable) return;
    options.logger.warn(
      { index },
      'the log cannot be replayed, so this node reverts to its state from before the repair',
    );
    this.isCommitting = true;
    void this.#draft
      .commit()
      .then(onDone, (err: unknown) => options.logger.error({ err }, NOT_KEPT))
      .finally(() => {
        this.#draft = null;
        this.isCommitting = false;
        wake();
      });
  }

  /**
   * Retries, because damage that is discovered during an attempt makes it fail. The next attempt knows of
   * that damage.
   */
  async #write(): Promise<DraftSnapshot | null> {
    const { core, loop, options, snapshots, state } = this.#deps;
    const { pager } = state;
    const isPossible = (): boolean => !loop.stopped && !core.installing && pager.failure === null;
    for (let attempts = 1; ; attempts++) {
      while (!pager.bad.isListed && isPossible()) await pause(options.runtime, 1);
      try {
        return isPossible() ? await snapshots.draft() : null;
      } catch (error) {
        if (attempts === ATTEMPTS) throw error;
      }
    }
  }

  #replace(draft: DraftSnapshot | null): void {
    // If the disk does not delete the file now, the next start will.
    this.#draft?.abort().catch(() => undefined);
    this.#draft = draft;
  }
}
