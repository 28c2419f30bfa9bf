import { performance } from 'node:perf_hooks';
import { clearTimeout, setTimeout } from 'node:timers';
import { MAX_TIMER_MS } from './check-options.ts';

/** The running timers of each cluster in this process whose clock a test can move, by its id. */
export const movableTimers: Map<string, Set<MovableTimer>> = new Map();

/** The time of each such cluster. */
export const movableClocks: Map<string, () => number> = new Map();

/** A timer in a client that also follows the clock of a test node. It does not keep the process alive. */
export class MovableTimer {
  /** Called once, before the clock is first moved. */
  beforeMove: (() => Promise<unknown>) | undefined;
  /** Whether a job does nothing but wait for it, so that the clock need not wait for that job. */
  isIdle = false;
  readonly #all: Set<MovableTimer> | undefined;
  readonly #callback: () => void;
  #dueMs: number;
  #isOver = false;
  #timer: NodeJS.Timeout | undefined;

  constructor(clusterId: string | null | undefined, delayMs: number, callback: () => void) {
    this.#all = movableTimers.get(clusterId ?? '')?.add(this);
    this.#callback = callback;
    this.#dueMs = performance.now() + delayMs;
    this.#set();
  }

  get leftMs(): number {
    return this.#dueMs - performance.now();
  }

  async prepare(): Promise<void> {
    const { beforeMove } = this;
    this.beforeMove = undefined;
    await beforeMove?.();
  }

  /** Lets `ms` pass at once. */
  move(ms: number): void {
    if (this.#isOver) return;
    this.#dueMs -= ms;
    clearTimeout(this.#timer);
    if (this.leftMs > 0) this.#set();
    else this.#fire();
  }

  cancel(): void {
    this.#isOver = true;
    clearTimeout(this.#timer);
    this.#all?.delete(this);
  }

  #set(): void {
    this.#timer = setTimeout(this.#fire, Math.min(Math.max(this.leftMs, 0) + 1, MAX_TIMER_MS)).unref();
  }

  readonly #fire = (): void => {
    this.cancel();
    this.#callback();
  };
}
