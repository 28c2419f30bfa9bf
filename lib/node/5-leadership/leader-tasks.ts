import { CordwoodError, messageOf } from '../../../protocol/errors.ts';
import type { Term } from '../../core/types.ts';
import { callback, checkOptions, required } from '../../util/check-options.ts';
import { isolated } from '../../util/listeners.ts';
import type { Runtime } from '../../util/runtime.ts';
import { warnOfFault } from '../../util/warn-once.ts';
import { inOwnContext } from '../../util/own-context.ts';

/** What a task of `node.whileLeader` receives. */
export interface LeaderTaskContext {
  /** The Raft term in which this node leads. Every later leader has a higher term, so it can serve as a fencing token. */
  readonly term: Term;
  /** Aborts when the node learns that the term has ended, when it closes, or when the task is stopped or has failed. */
  readonly signal: AbortSignal;
}

/** A task that runs while a node leads. It may return a promise. */
export type LeaderTask = (context: LeaderTaskContext) => unknown;

/** Options of `node.whileLeader`. */
export interface LeaderTaskOptions {
  /** Receives the errors that the task throws while the node leads. Default: the process warning `CORDWOOD_LEADER_TASK`. */
  readonly onError?: ((error: unknown) => void) | undefined;
}

const FIRST_PAUSE_MS = 100;
/** A run that has lasted this long also resets the pause. */
const MAX_PAUSE_MS = 30_000;

type Timers = Pick<Runtime, 'now' | 'timer'>;

/** Runs a program's tasks during each term in which its node leads. This object lives in the program's thread. */
export class LeaderTasks {
  readonly #runtime: Timers;
  readonly #tasks = new Set<SupervisedTask>();
  #term: Term = 0;
  #isClosed = false;

  constructor(runtime: Timers) {
    this.#runtime = runtime;
  }

  /** See `RaftNode.whileLeader`. */
  add(task: LeaderTask, options: LeaderTaskOptions = {}): () => void {
    checkOptions({ task }, { task: required(callback) });
    checkOptions(options, { onError: callback });
    const supervised = new SupervisedTask(
      inOwnContext(task),
      inOwnContext(options.onError ?? warn),
      this.#runtime,
    );
    this.#tasks.add(supervised);
    supervised.follow(this.#term);
    return () => {
      if (this.#tasks.delete(supervised)) supervised.follow(0);
    };
  }

  /** Called with each value of `LeadingTerm.term`. */
  follow(term: Term): void {
    if (term === this.#term || this.#isClosed) return;
    this.#term = term;
    for (const task of this.#tasks) task.follow(term);
  }

  /** Called before the node closes its local clients. A task would otherwise fail with `CLOSED`, and be restarted. */
  close(): undefined {
    this.follow(0);
    this.#isClosed = true;
  }
}

/** One task. It is restarted if it fails, because otherwise nobody would do its work for the rest of the term. */
class SupervisedTask {
  readonly #task: LeaderTask;
  readonly #onError: (error: unknown) => void;
  readonly #runtime: Timers;
  /** Cancels the next run, or aborts the present one. */
  #stop: () => void = () => undefined;

  constructor(task: LeaderTask, onError: (error: unknown) => void, runtime: Timers) {
    this.#task = task;
    this.#onError = onError;
    this.#runtime = runtime;
  }

  follow(term: Term): void {
    const stop = this.#stop;
    this.#stop = () => undefined;
    // The timer keeps the program's code out of the node's turn.
    if (term !== 0) this.#schedule(term, 0);
    // Last, because a listener of the signal may stop the task.
    stop();
  }

  #schedule(term: Term, pauseMs: number): void {
    this.#stop = this.#runtime.timer(pauseMs, () => void this.#run(term, pauseMs));
  }

  async #run(term: Term, pausedMs: number): Promise<void> {
    const run = new AbortController();
    const startedMs = this.#runtime.now();
    this.#stop = () => run.abort(new CordwoodError('ABORTED', `the leader task of term ${term} was stopped`));
    try {
      await this.#task({ term, signal: run.signal });
    } catch (error) {
      if (run.signal.aborted) return;
      const hasLasted = this.#runtime.now() - startedMs >= MAX_PAUSE_MS;
      this.#schedule(term, Math.min(Math.max(hasLasted ? 0 : 2 * pausedMs, FIRST_PAUSE_MS), MAX_PAUSE_MS));
      run.abort(error);
      // The refusal of a fenced command can arrive before the news that the term has ended.
      const isOfElection = pausedMs === 0 && CordwoodError.is(error) && error.code === 'TERM_ENDED';
      if (!isOfElection) isolated(() => this.#onError(error));
    }
  }
}

function warn(error: unknown): void {
  warnOfFault(
    'CORDWOOD_LEADER_TASK',
    `a task of node.whileLeader has failed, and is restarted after a pause: ${messageOf(error)}. ` +
      'Pass onError to handle such errors.',
  );
}
