import assert from 'node:assert/strict';
import type { Program } from '../../../sim/pairs/program.ts';
import { CLOCK_SLACK_MS, timed, type TimedCall } from './timed-call.ts';

/** What a limiter says of a request: its number in its window, and the time that the window has left. */
interface Hit {
  readonly total: number;
  readonly leftMs: number;
}

/** Judges the counts of one key: each request counts once, for as long as its window lasts, and no longer. */
export class WindowHits {
  readonly windowMs: number;
  readonly #calls: TimedCall[] = [];
  readonly #hits: (TimedCall & Hit)[] = [];

  constructor(windowMs: number) {
    this.windowMs = windowMs;
  }

  async count(program: Program, call: () => Promise<Hit>): Promise<void> {
    const hit = await timed(program, this.#calls, {}, call);
    if (hit === undefined) return;
    this.#hits.push({ ...hit, ...hit.value });
    program.progress();
  }

  check(): void {
    const { windowMs } = this;
    for (const hit of this.#hits) {
      const { total, leftMs, askedMs, answeredMs } = hit;
      const what = `request ${total} of ${askedMs} ms, with ${leftMs} ms left,`;
      assert(
        total === 1 ? leftMs === windowMs : leftMs >= 0 && leftMs <= windowMs,
        `${what} has no such window`,
      );
      const earliestStartMs = askedMs + leftMs - windowMs - CLOCK_SLACK_MS;
      const most = this.#calls.filter(
        (call) => call.askedMs <= answeredMs && call.answeredMs >= earliestStartMs,
      );
      assert(total <= most.length, `${what} follows at most ${most.length - 1} in its window`);
      for (const other of this.#hits) {
        if (other === hit || other.askedMs < askedMs || other.answeredMs >= askedMs + leftMs - CLOCK_SLACK_MS)
          continue;
        const isAfter = other.askedMs >= answeredMs;
        const isInWindow = other.askedMs > answeredMs + leftMs - windowMs + CLOCK_SLACK_MS;
        const isCounted = isAfter ? other.total > total : !isInWindow || other.total !== total;
        assert(isCounted, `${what} is forgotten at ${other.askedMs} ms, which is request ${other.total}`);
      }
    }
  }
}
