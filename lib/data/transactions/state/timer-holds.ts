const MAX_TIMER_HOLDS = 256;

export type TimerHold = readonly [ticket: number, part: string, untilMs: number];

/**
 * The parts whose timers wait for a transaction that keeps losing. `WriteHolds` cannot stop an entry from expiring, because
 * no command does that. So this is replicated state: all replicas must let the same timers wait.
 *
 * Timers must not starve in their turn, so none is ever late by more than the longest `holdMs`.
 */
export class TimerHolds {
  #holds: readonly TimerHold[] = [];

  get all(): readonly TimerHold[] {
    return this.#holds;
  }

  /** Returns until when the timers of a part wait; 0 or a time in the past if they do not. */
  untilMs(part: string): number {
    let latestMs = 0;
    for (const [, held, untilMs] of this.#holds) if (held === part) latestMs = Math.max(latestMs, untilMs);
    return latestMs;
  }

  /** Returns the parts whose timers wait at this time. */
  partsAt(timeMs: number): string[] {
    this.#holds = this.#holds.filter(([, , untilMs]) => untilMs > timeMs);
    return this.#holds.map(([, part]) => part);
  }

  /** Replaces the holds of a ticket. `dues` has the time of the first timer of each part that it has read. */
  claim(ticket: number, dues: ReadonlyMap<string, number>, timeMs: number, holdMs: number): void {
    const claimed: TimerHold[] = [];
    for (const [part, dueMs] of dues) {
      // Overdue timers run first. Otherwise they would stay late, and no later hold could last long enough.
      const isCatchingUp = dueMs <= timeMs && this.untilMs(part) <= timeMs;
      const untilMs = Math.min(dueMs, timeMs) + holdMs;
      if (dueMs < untilMs && !isCatchingUp && untilMs - timeMs >= holdMs / 2)
        claimed.push([ticket, part, untilMs]);
    }
    this.release(ticket);
    this.#holds = [...this.#holds, ...claimed].slice(0, MAX_TIMER_HOLDS);
  }

  release(ticket: number): void {
    if (this.#holds.length > 0) this.#holds = this.#holds.filter(([holder]) => holder !== ticket);
  }

  load(holds: readonly TimerHold[]): void {
    this.#holds = holds;
  }
}
