import type { MovableTimer } from '../../../../util/movable-timer.ts';
import type { Execution } from './execution.ts';
import type { Journal } from './journal.ts';

/**
 * A longer delay counts as a stall. A healthy cluster responds sooner, and so does a timer in a process that
 * is not blocked.
 */
const STALL_MS = 50;
/** How often the cluster is probed during a time limit, and the most times that a limit is extended. */
const PROBES = 8;

/** Resolves to how long the cluster has kept a command waiting; to 0 if it answered as usual, or the run is lost. */
export async function stallOf(journal: Journal): Promise<number> {
  const { runtime } = journal.store.calls;
  const beganMs = runtime.now();
  try {
    await journal.retryCall(() => journal.job.extend());
  } catch {
    return 0;
  }
  return stallIn(runtime.now() - beganMs);
}

function stallIn(waitedMs: number): number {
  return waitedMs > STALL_MS ? waitedMs : 0;
}

/**
 * The time limit of one attempt. The time in which the cluster does not answer, or the event loop is blocked,
 * is given back to the step, which may only have waited for that. Nothing shows what a step waits for, so the
 * cluster is probed meanwhile.
 */
export class StepLimit {
  readonly #execution: Execution;
  readonly #limitMs: number;
  readonly #onExpired: () => void;
  #timer: MovableTimer;
  #cancelProbe: (() => void) | undefined;
  #probing: Promise<void> | undefined;
  #owedMs = 0;
  #prolongations = 0;
  #isOver = false;

  constructor(execution: Execution, limitMs: number, onExpired: () => void) {
    this.#execution = execution;
    this.#limitMs = limitMs;
    this.#onExpired = onExpired;
    this.#timer = execution.timer(limitMs, this.#onDue);
    this.#planProbe();
  }

  cancel(): void {
    this.#isOver = true;
    this.#timer.cancel();
    this.#cancelProbe?.();
  }

  #planProbe(): void {
    const { runtime } = this.#execution.journal.store.calls;
    const pauseMs = Math.max(Math.ceil(this.#limitMs / PROBES), STALL_MS);
    const dueMs = runtime.now() + pauseMs;
    this.#cancelProbe = runtime.timer(pauseMs, () => {
      this.#owedMs += stallIn(runtime.now() - dueMs);
      void this.#probe().then(() => this.#isOver || this.#planProbe());
    });
  }

  #probe(): Promise<void> {
    return (this.#probing ??= stallOf(this.#execution.journal).then((stallMs) => {
      this.#owedMs += stallMs;
      this.#probing = undefined;
    }));
  }

  readonly #onDue = (): void =>
    void this.#probe().then(() => {
      if (this.#isOver) return;
      const moreMs = Math.min(this.#owedMs, this.#limitMs);
      this.#owedMs = 0;
      if (moreMs === 0 || ++this.#prolongations > PROBES) this.#onExpired();
      else this.#timer = this.#execution.timer(moreMs, this.#onDue);
    });
}
