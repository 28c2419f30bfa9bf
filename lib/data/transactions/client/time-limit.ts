import { CordwoodError } from '../../../../protocol/errors.ts';
import { forgetAbort, listenForAbort } from '../../../client/calls/abort-signals.ts';
import { MAX_TIMER_MS } from '../../../util/check-options.ts';
import type { Runtime } from '../../../util/runtime.ts';

/**
 * Ends the waits of a transaction at its time limit or its signal. No commit is under way during any of them.
 *
 * Unlike the timeout of a call, it goes on while the event loop is blocked: the function itself may be what blocks it.
 */
export class TimeLimit {
  readonly untilMs: number;
  /** Why the transaction must end; null if it need not. */
  error: CordwoodError | null = null;
  /** Ends the present wait. */
  onOver: ((error: CordwoodError) => void) | null = null;
  /** Where `TimeLimits` has it. */
  place = 0;
  readonly #timeoutMs: number;
  readonly #signal: AbortSignal | undefined;

  constructor(nowMs: number, timeoutMs: number, signal: AbortSignal | undefined) {
    this.untilMs = nowMs + timeoutMs;
    this.#timeoutMs = timeoutMs;
    this.#signal = signal;
    if (signal?.aborted === true) this.onAbort();
    else if (signal !== undefined) listenForAbort(signal, this);
  }

  onAbort(): void {
    this.#fail('ABORTED', 'was aborted');
  }

  /** Looks at the time itself, because no timer fires while promises keep resolving. */
  isOver(nowMs: number): boolean {
    if (nowMs > this.untilMs) this.expire();
    return this.error !== null;
  }

  expire(): void {
    this.#fail('TIMEOUT', `took more than ${this.#timeoutMs} ms`);
  }

  race<T>(wait: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      if (this.error !== null) throw this.error;
      this.onOver = reject;
      wait.then(resolve, reject);
    });
  }

  end(): void {
    this.onOver = null;
    if (this.#signal !== undefined) forgetAbort(this.#signal, this);
  }

  #fail(code: 'TIMEOUT' | 'ABORTED', what: string): void {
    if (this.error !== null) return;
    const details = { outcome: 'not_applied', cause: this.#signal?.reason as unknown } as const;
    this.error = new CordwoodError(code, `the transaction ${what}, and has changed nothing`, details);
    this.onOver?.(this.error);
  }
}

/** The time limits of one client. They share a timer. */
export class TimeLimits {
  readonly #runtime: Runtime;
  /** No `Set`: its outgrown tables would keep ended transactions alive until the next full collection. */
  readonly #running: TimeLimit[] = [];
  #dueMs = Infinity;
  #cancel: (() => void) | null = null;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  begin(nowMs: number, timeoutMs: number, signal: AbortSignal | undefined): TimeLimit {
    const limit = new TimeLimit(nowMs, timeoutMs, signal);
    limit.place = this.#running.push(limit) - 1;
    if (limit.untilMs < this.#dueMs) this.#arm(limit.untilMs, nowMs);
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
    this.#cancel =
      dueMs === Infinity
        ? null
        : this.#runtime.timer(Math.min(Math.ceil(dueMs - nowMs), MAX_TIMER_MS), this.#expire);
  }

  readonly #expire = (): void => {
    const nowMs = this.#runtime.now();
    let dueMs = Infinity;
    for (const limit of this.#running) {
      if (limit.untilMs <= nowMs) limit.expire();
      else dueMs = Math.min(dueMs, limit.untilMs);
    }
    this.#arm(dueMs, nowMs);
  };
}
