import { performance } from 'node:perf_hooks';
import { clearTimeout, setTimeout } from 'node:timers';
import { MovableTimer } from '../../../../util/movable-timer.ts';

/** The limit is measured in this many steps. A blocked event loop uses up at most one. */
const STEPS = 16;
/** Timers are this late even in an idle process. */
const LATE_MS = 10;

/**
 * The time limit of one call of a handler. It nearly stands still while the event loop is blocked and other jobs run,
 * because one of those may be what blocks it.
 */
export class TimeLimit extends MovableTimer {
  /** Called when the handler ends, also after the limit. */
  onStop: (() => void) | undefined;
  readonly #stepMs: number;
  readonly #hasCompany: () => boolean;
  #hasExpired = false;
  #step: NodeJS.Timeout | undefined;

  constructor(
    clusterId: string | null | undefined,
    limitMs: number,
    hasCompany: () => boolean,
    onExpired: () => void,
  ) {
    super(clusterId, limitMs, () => {
      this.#hasExpired = true;
      onExpired();
    });
    this.#stepMs = Math.max(Math.ceil(limitMs / STEPS), LATE_MS);
    this.#hasCompany = hasCompany;
  }

  /** Called when the handler first waits. Until then, nobody else could block the event loop. */
  excuseOthers(): void {
    if (this.#hasExpired) return;
    const hadCompany = this.#hasCompany();
    const dueMs = performance.now() + this.#stepMs;
    this.#step = setTimeout(() => {
      const lateMs = performance.now() - dueMs;
      if (lateMs > LATE_MS && (hadCompany || this.#hasCompany())) this.move(-lateMs);
      this.excuseOthers();
    }, this.#stepMs).unref();
  }

  /** Fires the limit if it has passed, because no timer fires while a handler runs synchronously. */
  check(): void {
    if (!this.#hasExpired && this.leftMs <= 0) this.move(0);
  }

  /** Returns whether the handler has ended in time. */
  stop(): boolean {
    this.cancel();
    clearTimeout(this.#step);
    this.onStop?.();
    return !this.#hasExpired;
  }
}
