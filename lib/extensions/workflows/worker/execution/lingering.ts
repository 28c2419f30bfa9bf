import type { MovableTimer } from '../../../../util/movable-timer.ts';
import { JobQueue } from '../../../../data/queues/client/job-queue.ts';
import type { Journal } from './journal.ts';
import type { Waits } from './waits.ts';

/**
 * A run keeps its job through waits until these add up to this time for each step in its journal. A replay
 * takes far less than that, so its cost is bounded by the time that the run waits anyway, however long the
 * journal is.
 */
const MS_PER_STEP = 1;
const MAX_MS = 10_000;
/** With less time left than this, it is not worth querying a node for messages. */
const MIN_MS = 20;
/** How often a run that lingers checks whether other runs need its slot. */
const LOOK_MS = 100;

interface Owner {
  timer(ms: number, callback: () => void): MovableTimer;
  /** The time of a wait has come. */
  onDue(): void;
  /** The run may linger no longer. */
  onOver(): void;
}

/** Decides how long a run that only waits keeps its job, and has the timer for its waits. */
export class Lingering {
  readonly #journal: Journal;
  readonly #waits: Waits;
  readonly #owner: Owner;
  #timer: { readonly at: MovableTimer; readonly dueMs: number } | undefined;
  /** When the run's current idle period began, and how long it was idle before. */
  #sinceMs: number | undefined;
  #spentMs = 0;
  #cancelLook: (() => void) | undefined;

  constructor(journal: Journal, waits: Waits, owner: Owner) {
    this.#journal = journal;
    this.#waits = waits;
    this.#owner = owner;
  }

  /** Returns for how long the run may keep its job; null if it is to be parked. */
  leftMs(): number | null {
    const journal = this.#journal;
    if (journal.job.workerStopped!.aborted) return null;
    this.pause();
    const leftMs = Math.min(journal.steps * MS_PER_STEP, MAX_MS) - this.#spentMs;
    const { dueMs, wantsMessages } = this.#waits;
    return dueMs - journal.nowMs <= leftMs || (wantsMessages && leftMs >= MIN_MS) ? leftMs : null;
  }

  /**
   * Waits for the next time of a wait, but at most `ms`. `ms` is `Infinity` while the run has something else
   * to do.
   */
  stay(ms: number, isIdle: boolean): void {
    const { nowMs, store } = this.#journal;
    if (ms === Infinity) this.pause();
    else {
      this.#sinceMs ??= store.calls.runtime.now();
      if (ms > LOOK_MS) this.#planLook();
    }
    const isForWait = this.#waits.dueMs <= nowMs + ms;
    const dueMs = isForWait ? this.#waits.dueMs : nowMs + ms;
    if (this.#timer?.dueMs !== dueMs) {
      this.#timer?.at.cancel();
      this.#timer = undefined;
      if (dueMs === Infinity) return;
      const at = this.#owner.timer(dueMs - nowMs, () => {
        this.#timer = undefined;
        if (isForWait) this.#owner.onDue();
        else this.#giveUp();
      });
      this.#timer = { at, dueMs };
    }
    this.#timer.at.isIdle = isIdle;
  }

  /** Called when the run has something to do again. */
  pause(): void {
    if (this.#sinceMs === undefined) return;
    this.#spentMs += this.#journal.store.calls.runtime.now() - this.#sinceMs;
    this.#sinceMs = undefined;
    if (this.#timer !== undefined) this.#timer.at.isIdle = false;
  }

  stop(): void {
    this.pause();
    this.#timer?.at.cancel();
    this.#cancelLook?.();
  }

  #planLook(): void {
    this.#cancelLook ??= this.#journal.store.calls.runtime.timer(LOOK_MS, () => void this.#look());
  }

  async #look(): Promise<void> {
    const { calls, name } = this.#journal.store;
    const status = await new JobQueue(calls, name).status({ level: 'local' }).catch(() => undefined);
    this.#cancelLook = undefined;
    if (status !== undefined && status.waiting > 0) this.#giveUp();
    else if (this.#sinceMs !== undefined) this.#planLook();
  }

  #giveUp(): void {
    this.#spentMs = Infinity;
    this.#owner.onOver();
  }
}
