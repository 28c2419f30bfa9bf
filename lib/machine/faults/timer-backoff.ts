import { clearFault, noteFault } from './callback-faults.ts';

const MAX_PAUSE_MS = 10_000;
/** A pause of this length is reported. */
const REPORTED_PAUSE_MS = 100;
/** A timer that is not slowed down is reported after it has been overdue for this long. */
const REPORTED_OVERDUE_MS = 5_000;

/**
 * Follows the calls of a timer that remains overdue. The timer is slowed down only if its call has failed, or is known to
 * have written nothing. Any other timer may be working through a backlog, so it is only reported.
 */
export class TimerBackoff {
  /** The backoff delay. It only decides when a leader proposes an entry, so replicas may differ in it. */
  pauseMs = 0;
  readonly #machine: object;
  readonly #callback: string;
  #calls = 0;
  #firstCallMs = 0;

  /** @param callback the callback that the finding names */
  constructor(machine: object, callback: string) {
    this.#machine = machine;
    this.#callback = callback;
  }

  /** Counts a call at `timeMs` that has left the timer overdue. `isFutile`: it has failed, or has written nothing. */
  repeat(timeMs: number, isFutile: boolean): void {
    if (this.#calls++ === 0) this.#firstCallMs = timeMs;
    this.pauseMs = isFutile ? Math.min(2 * this.pauseMs + 1, MAX_PAUSE_MS) : 0;
    if (this.pauseMs >= REPORTED_PAUSE_MS) this.#report('slowed');
    else if (timeMs - this.#firstCallMs >= REPORTED_OVERDUE_MS) this.#report('overdue');
    else clearFault(this.#machine, this.#callback);
  }

  reset(): void {
    if (this.#calls > 0) clearFault(this.#machine, this.#callback);
    this.pauseMs = this.#calls = 0;
  }

  #report(cost: 'overdue' | 'slowed'): void {
    noteFault(
      this.#machine,
      this.#callback,
      cost,
      `is still overdue after ${this.#calls} calls of ${this.#callback}`,
    );
  }
}
