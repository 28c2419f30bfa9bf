import { LinkedSignal } from '../../../../client/calls/linked-signal.ts';
import { pause } from '../../../../util/runtime.ts';
import { isLeaving } from './taken-value.ts';
import { isFull, nextPauseMs, PAUSE_MS } from './worker-retries.ts';
import type { WorkerState } from './worker-state.ts';

/** Acquires a worker's lock, and again after each loss. It tells the running handlers of both. */
export class LeaseKeeper<Value> {
  readonly #state: WorkerState<Value>;
  /** Aborts when the worker gives up its lock. */
  readonly #releasing = new AbortController();
  #term: AbortSignal = AbortSignal.abort();

  constructor(state: WorkerState<Value>) {
    this.#state = state;
  }

  /** Aborts when the current lease is lost, or the worker stops. Values are taken only until then. */
  get term(): AbortSignal {
    return this.#term;
  }

  /** Resolves when the worker has its lock. Until `release`, it acquires that again after each loss. */
  async acquire(signal: AbortSignal): Promise<void> {
    for (let pauseMs = 0; ;) {
      try {
        const lost = await this.#state.lease.acquire(signal);
        if (lost !== null) {
          this.#beginTerm(lost);
          return;
        }
        this.#state.retries.warnOfLease(
          'cannot take values, because its lock was not granted within its lease',
        );
        pauseMs = nextPauseMs(pauseMs);
      } catch (error) {
        if (signal.aborted || !this.#state.retries.mayPass(error)) throw error;
        // Retry quickly after an outage, because a new leader keeps the lock for only a part of the lease.
        pauseMs = isFull(error) ? nextPauseMs(pauseMs) : PAUSE_MS;
      }
      await pause(this.#state.runtime, pauseMs, signal);
    }
  }

  release(): Promise<unknown> {
    this.#releasing.abort();
    return this.#state.lease.release();
  }

  #beginTerm(lost: AbortSignal): void {
    const term = new LinkedSignal(this.#state.stopped);
    const onLost = (): void => {
      term.abort();
      const running = this.#state.running();
      for (const taken of running) taken.noteLoss(lost.reason);
      const warn = (): void =>
        this.#state.retries.warnOfLease(
          'has lost its lease, so the values in progress may be handled again',
          lost.reason,
        );
      if (running.length > 0) warn();
      // A retried deletion cannot tell who removed its value. Another worker can have done so only if the
      // lock expired, which a new token reveals.
      const isInDoubt = running.length === 0 && [...this.#state.open].some(isLeaving);
      const { token } = this.#state.lease;
      this.acquire(this.#releasing.signal).then(
        () => isInDoubt && this.#state.lease.token !== token && warn(),
        (error: unknown) => this.#state.failUnlessStopped(error),
      );
      this.#state.noteChange();
    };
    this.#term = term.signal;
    if (!this.#state.isClosing) for (const taken of this.#state.running()) taken.noteNewLease();
    if (lost.aborted) onLost();
    else lost.addEventListener('abort', onLost);
    this.#state.noteChange();
  }
}
