import { CordwoodError } from '../../../../protocol/errors.ts';
import type { LoggedCommand } from '../../../../protocol/peer/peer-repair.ts';
import type { Repository } from '../../../backup/repository.ts';
import type { Index, Term } from '../../../core/types.ts';
import { unionOf } from '../../../machine/sessions/refusals.ts';
import { pause, throwIfAborted } from '../../../util/runtime.ts';
import type { ServiceDeps } from '../../4-serve-requests/services/node-service.ts';
import type { ResolvedBackup } from '../../../backup/backup-settings.ts';
import { OwnLog } from './own-log.ts';
import type { Troubles } from './troubles.ts';

/** How long a node that no longer leads, or is being closed, continues to ship what it has committed. */
export const FINISH_MS = 5_000;
const FIRST_PAUSE_MS = 250;

/** What all work for the backup shares during one term of a leader. */
export class LeaderTerm {
  readonly node: ServiceDeps;
  readonly settings: ResolvedBackup;
  readonly troubles: Troubles;
  readonly repository: Repository;
  readonly log: OwnLog;
  readonly term: Term;
  /** See `Writer.writer`. */
  readonly writer: number;
  /** Aborts when the term has ended and its time to finish is over. */
  readonly signal: AbortSignal;
  /** Aborts when the term has ended. */
  readonly ended: AbortSignal;
  readonly #stop = new AbortController();
  readonly #end = new AbortController();
  #finalIndex: Index | null = null;

  constructor(node: ServiceDeps, settings: ResolvedBackup, repository: Repository, troubles: Troubles) {
    this.node = node;
    this.settings = settings;
    this.troubles = troubles;
    this.signal = this.#stop.signal;
    this.ended = this.#end.signal;
    this.repository = repository.with({ signal: this.signal });
    this.log = new OwnLog(node, this.signal);
    this.term = node.core.term;
    this.writer = node.runtime.random();
  }

  /** The last entry that this leader has to ship. Until one has been applied, a command in it may yet be refused. */
  get lastIndex(): Index {
    return this.#finalIndex ?? this.node.applier.applied;
  }

  /** Returns the refusals among entries that have been applied; null if they are no longer known. */
  refusalsIn(first: Index, last: Index): LoggedCommand[] | null {
    // Merge all lists: the state forgets the latest refusals at a rewind, until a snapshot has them.
    const { agreed, amended, recorded, unsaved } = this.node.state.refusals;
    if (first <= Math.max(recorded.forgottenIndex, unsaved.forgottenIndex)) return null;
    return unionOf(recorded.commands, [unsaved.commands, agreed, ...amended.values()].flat()).filter(
      ({ index }) => first <= index && index <= last,
    );
  }

  end(): void {
    if (this.ended.aborted) return;
    this.#finalIndex = this.lastIndex;
    this.#end.abort();
    void pause(this.node.runtime, FINISH_MS, this.signal).then(() => this.stop());
  }

  stop(): void {
    this.#end.abort();
    this.#stop.abort();
  }

  /**
   * Resolves if no later leader had been elected at the time of the call.
   *
   * @throws CordwoodError `NOT_LEADER`, or what a read throws
   */
  async confirm(): Promise<void> {
    const { core, electionTimeoutMs, id, loop, readRouter } = this.node;
    if ([...core.config.voters, ...core.config.outgoing].every((voter) => voter === id)) return;
    if (!this.ended.aborted)
      await readRouter.barrier({ deadlineMs: loop.now + 2 * electionTimeoutMs, signal: this.ended });
    if (this.ended.aborted || core.term !== this.term)
      throw new CordwoodError('NOT_LEADER', 'this node is no longer the leader');
  }

  /** Proposes an entry without commands, if this node still leads. */
  proposeEmpty(): void {
    const { core, pipeline, wake } = this.node;
    if (this.ended.aborted || core.role !== 'leader' || core.transferring) return;
    pipeline.proposeEmpty();
    wake();
  }

  /**
   * Runs `step` until it succeeds, with pauses that grow to `longestMs`. Its failures are reported under `task`.
   *
   * @throws CordwoodError `ABORTED`; `NOT_LEADER` once the term has ended
   */
  async persist<T>(task: string, longestMs: number, signal: AbortSignal, step: () => Promise<T>): Promise<T> {
    try {
      for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs = Math.min(2 * pauseMs, longestMs)) {
        throwIfAborted(signal);
        try {
          const result = await step();
          this.troubles.succeeded(task);
          return result;
        } catch (error) {
          throwIfAborted(signal);
          if (this.ended.aborted && CordwoodError.is(error) && error.code === 'NOT_LEADER') throw error;
          this.troubles.failed(task, error);
        }
        await pause(this.node.runtime, pauseMs, signal);
      }
    } finally {
      this.troubles.forget(task);
    }
  }
}
