import { canWrite } from '../../core/quorum.ts';
import type { Message } from '../../core/types.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { AnswerCheck } from '../3-apply-writes/answers/answer-check.ts';
import { waitUntil } from '../0-base/loop/turn-loop.ts';

export interface LastEntriesDeps extends Pick<
  CommonDeps,
  'id' | 'core' | 'loop' | 'state' | 'connected' | 'options'
> {
  readonly answers: Pick<AnswerCheck, 'isWrong' | 'mayDiffer'>;
}

/**
 * Lets a follower of a user's machine apply all that it has stored before it closes. A leader answers before its followers
 * hear of the commit. If they left those entries to their next start, other code would run them with no record to check
 * against, and could serve another result while that leader is down.
 *
 * A node with page files does so, too. If all nodes close, a majority then has its snapshots at the same entry (`SnapshotRounds`).
 */
export class LastEntries {
  readonly #deps: LastEntriesDeps;
  #isApplying = false;

  constructor(deps: LastEntriesDeps) {
    this.#deps = deps;
  }

  /**
   * Whether to drop `message` while the last entries are applied. Under load, new entries would otherwise
   * never stop coming. Heartbeats still deliver the commit index.
   */
  refuses({ kind }: Message): boolean {
    return this.#isApplying && (kind === 'append' || kind === 'timeoutNow');
  }

  /**
   * Waits for a change of leaders that is under way, as when all nodes close within a moment. Only the next leader's first
   * entry commits what the last one has answered.
   */
  async awaitLeader(): Promise<void> {
    const { connected, core, id: own, state } = this.#deps;
    const isOver = (): boolean =>
      // The next leader must get as far as this node, for its snapshot to be of the same entry.
      (core.commitIndex >= core.lastIndex && !state.savesByReference) ||
      core.termAt(core.commitIndex) === core.term ||
      !canWrite(core.config, (id) => id === own || connected.has(id));
    await this.#waitUntil(isOver);
  }

  /** Resolves when the entries are applied, or cannot be. Each wait ends within an election timeout. */
  async apply(): Promise<void> {
    const { answers, connected, core, state } = this.#deps;
    await this.awaitLeader();
    await this.awaitVerdict();
    this.#isApplying = true;
    const isOver = (): boolean =>
      answers.isWrong ||
      state.appliedIndex >= (connected.has(core.leader) ? core.lastIndex : core.commitIndex);
    await this.#waitUntil(isOver);
  }

  /** Waits until a difference from another node is settled. A node in doubt takes no snapshot, so new code could not start. */
  async awaitVerdict(): Promise<void> {
    const { answers } = this.#deps;
    await this.#waitUntil(() => answers.isWrong || !answers.mayDiffer);
  }

  async #waitUntil(isOver: () => boolean): Promise<void> {
    const { loop, options } = this.#deps;
    if (isOver()) return;
    await waitUntil(loop, isOver, { deadlineMs: loop.now + options.electionTimeoutMs }, '').catch(
      () => undefined,
    );
  }
}
