import type { Random } from '../../core/random.ts';
import type { Runtime } from '../../util/runtime.ts';
import type { EventQueue } from '../event-queue.ts';
import { below } from '../scenario.ts';
import { SimClock } from '../sim-clock.ts';

/** 2026-01-01T00:00:00Z: the wall-clock time at which a simulation begins. */
export const EPOCH_MS = 1_767_225_600_000;

/**
 * Time and turns of one simulated process. Nothing runs while it is paused; work that became due meanwhile runs when it
 * resumes. Once it is dead, nothing runs any more.
 */
export class SimRuntime implements Runtime {
  /** The process that was entered last. It owns the promise callbacks that run before the next event. */
  static current: SimRuntime | null = null;
  readonly #events: EventQueue;
  readonly #random: Random;
  readonly #startMs: number;
  readonly #clock: SimClock;
  /** Error of the wall clock; an operator or NTP may change it. */
  wallOffsetMs = 0;
  #state: 'runs' | 'paused' | 'dead' = 'runs';
  #held: { readonly timer: boolean; readonly run: () => void }[] = [];
  /** Until when the process computes, in the time of the run, and what waits for it in order; null if nothing does. */
  #busyUntilMs = 0;
  #queue: (() => void)[] | null = null;

  constructor(events: EventQueue, random: Random, drift: number) {
    this.#events = events;
    this.#random = random;
    this.#startMs = events.nowMs;
    this.#clock = new SimClock(events, random, drift);
  }

  get dead(): boolean {
    return this.#state === 'dead';
  }

  get paused(): boolean {
    return this.#state === 'paused';
  }

  /** @internal Whether its clocks are ahead of the run, because of `spend`. */
  get isBusy(): boolean {
    return this.#aheadMs > 0;
  }

  now(): number {
    return this.#clock.now() + this.#aheadMs * this.#clock.rate;
  }

  /** The wall clock has the same drift as the monotonic clock, but continues while the host is suspended. */
  wallNow(): number {
    return EPOCH_MS + this.wallOffsetMs + this.#startMs + this.#ageMs * this.#clock.rate;
  }

  uptimeMs(): number {
    return this.#clock.offsetMs + this.#ageMs * this.#clock.rate;
  }

  /** Some hosts are busy all the time, the others are idle. */
  busyMs(): number {
    return this.#clock.offsetMs % 3 < 1 ? this.now() : 0;
  }

  /** Some hosts are overloaded: each thread waits for a core half of the time. */
  waitedMs(): number {
    return this.#clock.offsetMs % 3 > 2 ? this.now() / 2 : 0;
  }

  defer(callback: () => void): void {
    this.#events.after(0, () => this.run(callback));
  }

  timer(delayMs: number, callback: () => void): () => void {
    let cancelled = false;
    const dueMs = this.now() + delayMs;
    const run = (): void => {
      if (cancelled) return;
      // If the host was suspended meanwhile, its clock has not reached the time yet.
      if (dueMs - this.now() > 0.001) arm();
      else callback();
    };
    // Like a real system timer, it may fire late but never early.
    const arm = (): void => {
      const realMs = Math.max(dueMs - this.now(), 0.001) / this.#clock.rate + this.#random.next() * 0.5;
      this.#events.after(realMs, () => this.#enter(run, true));
    };
    arm();
    return () => {
      cancelled = true;
    };
  }

  random(): number {
    return below(this.#random, 4294967296);
  }

  /** Runs `action` as the process would: at once, when the process resumes, or never. */
  run(action: () => void): void {
    this.#enter(action, false);
  }

  /** @internal Lets the running callback take `ms`: the clocks of the process advance, and its other work waits. */
  spend(ms: number): void {
    this.#busyUntilMs = this.#events.nowMs + this.#aheadMs + ms;
    if (this.#queue !== null) return;
    this.#queue = [];
    this.#events.after(this.#aheadMs, () => this.#runQueued());
  }

  /** Pauses the process. With `suspend` the whole host is suspended, and its monotonic clock stops too. */
  pause(suspend = false): void {
    if (this.#state !== 'runs') return;
    this.#state = 'paused';
    if (suspend) this.#clock.suspend();
  }

  /**
   * Resumes the process. A process that was stopped while it waited for events reads its sockets first. A thread that
   * was blocked in a callback may fire its timers first.
   */
  resume(first: 'sockets' | 'timers' = 'sockets'): void {
    if (this.#state !== 'paused') return;
    this.#state = 'runs';
    this.#clock.resume();
    const held = this.#held;
    this.#held = [];
    for (const isTimer of [first === 'timers', first !== 'timers']) {
      for (const { timer, run } of held)
        if (timer === isTimer) this.#events.after(0, () => this.#enter(run, timer));
    }
  }

  kill(): void {
    this.#state = 'dead';
    this.#held = [];
  }

  get #aheadMs(): number {
    return Math.max(0, this.#busyUntilMs - this.#events.nowMs);
  }

  get #ageMs(): number {
    return this.#events.nowMs + this.#aheadMs - this.#startMs;
  }

  #runQueued(): void {
    // Rounding may leave a remainder that is too small to advance the time.
    if (this.#aheadMs < 0.001) {
      const next = this.#queue!.shift();
      if (next === undefined) {
        this.#queue = null;
        return;
      }
      next();
    }
    this.#events.after(this.#aheadMs, () => this.#runQueued());
  }

  #enter(run: () => void, timer: boolean): void {
    if (this.#queue === null) this.#enterNow(run, timer);
    else this.#queue.push(() => this.#enterNow(run, timer));
  }

  #enterNow(run: () => void, timer: boolean): void {
    if (this.#state === 'runs') {
      SimRuntime.current = this;
      run();
    } else if (this.#state === 'paused') this.#held.push({ timer, run });
  }
}
