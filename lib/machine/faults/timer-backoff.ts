import { clearFault, noteFault } from './callback-faults.ts';

const MAX_PAUSE_MS = 10_000;
/**
 * A machine that works through a backlog may look like one that is stuck. So this many calls in a row need no pause, and
 * the pause then grows slowly.
 */
const FREE_CALLS = 512;
const STEP_MS = 4;
/** A pause of this length is reported. */
const REPORTED_MS = 100;

/** The growing pause between the calls of a timer that remains overdue. It only decides when a leader proposes an entry. */
export class TimerBackoff {
  pauseMs = 0;
  readonly #machine: object;
  readonly #callback: string;
  #calls = 0;

  /** @param callback the callback that the finding names */
  constructor(machine: object, callback: string) {
    this.#machine = machine;
    this.#callback = callback;
  }

  /** Counts a call that has left the timer overdue. `isFutile`: the call is known to have changed nothing. */
  repeat(isFutile: boolean): void {
    this.#calls++;
    if (isFutile) this.pauseMs = Math.min(2 * this.pauseMs + 1, MAX_PAUSE_MS);
    else if (this.#calls > FREE_CALLS) this.pauseMs = Math.min(this.pauseMs + STEP_MS, MAX_PAUSE_MS);
    if (this.pauseMs >= REPORTED_MS)
      noteFault(this.#machine, this.#callback, 'overdue', `is still overdue after ${this.#calls} calls`);
  }

  reset(): void {
    if (this.pauseMs >= REPORTED_MS) clearFault(this.#machine, this.#callback);
    this.pauseMs = this.#calls = 0;
  }
}
