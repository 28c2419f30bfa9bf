import { clearTimeout, setTimeout } from 'node:timers';
import { MAX_TIMER_MS } from '../util/check-options.ts';
import type { PartCalls } from './part-calls.ts';

export const CLOSE_GRACE_MS = 3000;
/**
 * Handlers are interrupted when this share of the grace period is left. An interrupt at its start would abort
 * every handler that has passed its signal on, however little it had left to do.
 */
const SIGNAL_SHARE = 0.2;
/** How long `close` waits for jobs to be given back. Without a majority, they stay taken until their leases end. */
const GIVE_BACK_MS = 2000;
/** A worker that the program stops has no deadline. Other nodes wait this long, and Kubernetes kills them after 30 s. */
export const AWAITED_MS = 20_000;

/** What a shutdown needs of a worker, whichever kind of jobs it has. */
export interface ClosableWorker {
  /** Whether it has jobs that are not over. */
  hasJobs(): boolean;
  /** Whether it has none, and no take or report is under way. */
  isIdle(): boolean;
  stopTaking(): void;
  /** Tells the handlers that they should end. */
  interrupt?(): void;
  /**
   * Gives back the jobs whose handlers still run. With `sparesTold`, it keeps the jobs whose handlers have
   * been told of the close.
   */
  giveBack(sparesTold: boolean): void;
  /** Whether it has a job whose handler has been told of the close. */
  hasTold?(): boolean;
  /** Called when the close waits no longer. */
  onClosed?(): void;
}

type Calls = Pick<PartCalls, 'beforeClose' | 'noteWork' | 'isHeldBack'>;

/**
 * How every worker ends with its client or node: it takes no more jobs, waits for those that it has, tells the slow ones, and
 * gives back the rest. Meanwhile the nodes of other replicas that close stay, so that its reports find a majority.
 */
export class Shutdown {
  readonly #calls: Calls;
  readonly #worker: ClosableWorker;
  readonly #graceMs: number;
  readonly #removeHook: (() => void) | undefined;
  #onChange: (() => void) | undefined;
  #awaited: NodeJS.Timeout | undefined;
  #hasLeft = false;

  constructor(calls: Calls, worker: ClosableWorker, graceMs: number = CLOSE_GRACE_MS) {
    this.#calls = calls;
    this.#worker = worker;
    this.#graceMs = graceMs;
    this.#removeHook = calls.beforeClose?.(() => this.#close());
    this.noteRunning();
  }

  /** Called when the worker takes jobs again. */
  noteRunning(): void {
    clearTimeout(this.#awaited);
    if (!this.#hasLeft) this.#calls.noteWork?.(this, 'running');
  }

  /** Called when the worker has stopped taking jobs. */
  noteFinishing(): void {
    if (this.#hasLeft) return;
    clearTimeout(this.#awaited);
    this.#calls.noteWork?.(this, 'finishing');
    const awaitedMs = Math.min(Math.max(2 * this.#graceMs + GIVE_BACK_MS, AWAITED_MS), MAX_TIMER_MS);
    this.#awaited = setTimeout(() => this.noteRunning(), awaitedMs).unref();
  }

  /** Called whenever a job, a take or a report has ended. */
  noteChange(): void {
    this.#onChange?.();
  }

  /** Called when the worker has ended. */
  leave(): void {
    this.#hasLeft = true;
    clearTimeout(this.#awaited);
    this.#removeHook?.();
    this.#calls.noteWork?.(this, undefined);
  }

  async #close(): Promise<void> {
    const worker = this.#worker;
    worker.stopTaking();
    this.noteFinishing();
    const graceMs = worker.hasJobs() ? this.#graceMs : 0;
    const lastMs = Math.ceil(graceMs * SIGNAL_SHARE);
    if (graceMs > lastMs) await this.#idleWithin(graceMs - lastMs);
    worker.interrupt?.();
    await this.#idleWithin(lastMs);
    // A handler that was told has a whole grace period from then on, for example to save its position.
    if (graceMs > lastMs && worker.hasTold?.() === true) {
      worker.giveBack(true);
      await this.#idleWithin(graceMs - lastMs);
    }
    worker.giveBack(false);
    // Keeps waiting while a rate limit throttles the client, so that no job report fails because of it. A
    // report cannot overtake the queued calls, which its handler may have made.
    for (let mayWait = true; mayWait && !worker.isIdle();) {
      const wasHeldBack = this.#calls.isHeldBack?.() === true;
      await this.#idleWithin(GIVE_BACK_MS);
      mayWait = wasHeldBack || this.#calls.isHeldBack?.() === true;
    }
    this.leave();
    worker.onClosed?.();
  }

  async #idleWithin(ms: number): Promise<void> {
    if (this.#worker.isIdle() || ms === 0) return;
    let timer: NodeJS.Timeout | undefined;
    await new Promise<void>((resolve) => {
      this.#onChange = () => {
        if (this.#worker.isIdle()) resolve();
      };
      timer = setTimeout(resolve, ms);
    });
    clearTimeout(timer);
  }
}
