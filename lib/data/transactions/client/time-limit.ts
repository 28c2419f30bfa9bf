import { CordwoodError } from '../../../../protocol/errors.ts';
import { forgetAbort, listenForAbort } from '../../../client/calls/abort-signals.ts';
import { TICK_MS } from '../../../client/calls/running-clock.ts';
import { withFault } from '../../../client/whose-fault.ts';
import type { Runtime } from '../../../util/runtime.ts';

const STEPS = 32;
/** Timers are this late even in an idle process. */
const LATE_MS = 5;

/**
 * Ends the waits of a transaction at its time limit or its signal. No commit is under way during any of them.
 *
 * Like the timeout of a call, it nearly stands still while others block the event loop, or while a rate holds calls back.
 * Time in the function always counts.
 */
export class TimeLimit {
  untilMs: number;
  readonly beganMs: number;
  /** How often its timer ticks. A blocked event loop uses up no more than this. */
  readonly stepMs: number;
  /** Why the transaction must end; null if it need not. */
  error: CordwoodError | null = null;
  /** Ends the present wait. */
  onOver: ((error: CordwoodError) => void) | null = null;
  /** The latest attempt. */
  attempt: { readonly isInFunction: boolean; readonly isStalled: boolean } | null = null;
  /** Ends the sentence of a timeout. */
  advice = '';
  /** Where `TimeLimits` has it. */
  place = 0;
  readonly #timeoutMs: number;
  #spentMs = 0;
  #hasEnded = false;
  readonly #signal: AbortSignal | undefined;

  constructor(nowMs: number, timeoutMs: number, signal: AbortSignal | undefined) {
    this.beganMs = nowMs;
    this.untilMs = nowMs + timeoutMs;
    this.stepMs = Math.max(timeoutMs / STEPS, TICK_MS);
    this.#timeoutMs = timeoutMs;
    this.#signal = signal;
    if (signal?.aborted === true) this.onAbort();
    else if (signal !== undefined) listenForAbort(signal, this);
  }

  get isRunning(): boolean {
    return this.error === null && !this.#hasEnded;
  }

  onAbort(): void {
    this.#fail('ABORTED', 'was aborted');
  }

  /** Counts time in the function. No timer fires while it computes, or while promises keep resolving. */
  spend(ms: number): void {
    if ((this.#spentMs += ms) > this.#timeoutMs) this.expire();
  }

  assertNotOver(): void {
    if (this.error !== null) throw this.error;
  }

  expire(): void {
    this.#fail('TIMEOUT', `took more than ${this.#timeoutMs} ms`);
  }

  race<T>(wait: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      this.assertNotOver();
      this.onOver = reject;
      wait.then(resolve, reject);
    });
  }

  end(): void {
    this.#hasEnded = true;
    this.onOver = null;
    if (this.#signal !== undefined) forgetAbort(this.#signal, this);
  }

  #fail(code: 'TIMEOUT' | 'ABORTED', what: string): void {
    if (this.error !== null) return;
    const details = { outcome: 'not_applied', cause: this.#signal?.reason as unknown } as const;
    const isStalled = this.attempt?.isStalled === true;
    const advice = code !== 'TIMEOUT' ? '' : isStalled ? ': the cluster did not answer a read' : this.advice;
    this.error = new CordwoodError(
      code,
      `the transaction ${what}, and has changed nothing${advice}`,
      details,
    );
    // A worker must not count an outage as a failure of its handler.
    if (code === 'TIMEOUT' && !isStalled) withFault('unclear', this.error);
    this.onOver?.(this.error);
  }
}

/** The time limits of one client. They share a timer. */
export class TimeLimits {
  readonly #runtime: Runtime;
  readonly #isHeldBack: () => boolean;
  /** No `Set`: its outgrown tables would keep ended transactions alive until the next full collection. */
  readonly #running: TimeLimit[] = [];
  #dueMs = Infinity;
  #tickedMs = -Infinity;
  #cancel: (() => void) | null = null;

  constructor(runtime: Runtime, isHeldBack: () => boolean) {
    this.#isHeldBack = isHeldBack;
    this.#runtime = runtime;
  }

  begin(nowMs: number, timeoutMs: number, signal: AbortSignal | undefined): TimeLimit {
    const limit = new TimeLimit(nowMs, timeoutMs, signal);
    limit.place = this.#running.push(limit) - 1;
    const dueMs = Math.min(limit.untilMs, nowMs + limit.stepMs);
    if (dueMs < this.#dueMs) this.#arm(dueMs, nowMs);
    return limit;
  }

  end(limit: TimeLimit): void {
    limit.end();
    const last = this.#running.pop()!;
    if (last !== limit) this.#running[(last.place = limit.place)] = last;
    if (this.#running.length === 0) this.#arm(Infinity, 0);
  }

  #arm(dueMs: number, nowMs: number): void {
    this.#cancel?.();
    this.#dueMs = dueMs;
    this.#cancel = dueMs === Infinity ? null : this.#runtime.timer(Math.ceil(dueMs - nowMs), this.#expire);
  }

  readonly #expire = (): void => {
    const nowMs = this.#runtime.now();
    let dueMs = Infinity;
    const isHeldBack = this.#isHeldBack();
    for (const limit of this.#running) {
      const isPaused = isHeldBack && limit.attempt?.isInFunction !== true;
      const countedUntilMs = isPaused ? this.#tickedMs : this.#dueMs + LATE_MS;
      limit.untilMs += Math.max(0, nowMs - Math.max(countedUntilMs, limit.beganMs));
      if (limit.untilMs <= nowMs) limit.expire();
      else dueMs = Math.min(dueMs, limit.untilMs, nowMs + limit.stepMs);
    }
    this.#tickedMs = nowMs;
    this.#arm(dueMs, nowMs);
  };
}
