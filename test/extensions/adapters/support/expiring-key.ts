import assert from 'node:assert/strict';
import type { Program } from '../../../sim/pairs/program.ts';
import { CLOCK_SLACK_MS, timed, type TimedCall } from './timed-call.ts';

/** The share of its lifetime that a touch is sure to give a session. */
const TOUCH_SHARE = 0.95;

/** Undefined is a deletion. */
type Write = TimedCall & { readonly value: string | undefined };

/** Judges the reads of a key that has one writer: each shows the last write for its whole lifetime, and no longer. */
export class ExpiringKey {
  readonly name: string;
  readonly ttlMs: number;
  readonly #writes: Write[] = [{ value: undefined, askedMs: 0, answeredMs: 0, outcome: 'applied' }];
  readonly #touches: TimedCall[] = [];

  constructor(name: string, ttlMs: number) {
    this.name = name;
    this.ttlMs = ttlMs;
  }

  async write(program: Program, value: string | undefined, call: () => Promise<unknown>): Promise<void> {
    await timed(program, this.#writes, { value }, call);
  }

  async touch(program: Program, call: () => Promise<unknown>): Promise<void> {
    await timed(program, this.#touches, {}, call);
  }

  async read(program: Program, call: () => Promise<string | undefined>): Promise<void> {
    const read = await timed(program, [], {}, call);
    if (read === undefined) return;
    const { value, askedMs, answeredMs } = read;
    const possible = this.#writes.slice(this.#writes.findLastIndex((write) => write.answeredMs <= askedMs));
    if (value === undefined) {
      const leftMs = Math.min(...possible.map((write) => this.#earliestEndMs(write))) - answeredMs;
      assert(leftMs < CLOCK_SLACK_MS, `${this.name} is gone ${leftMs} ms before its time`);
      return;
    }
    const write = possible.find((one) => one.value === value);
    assert(write, `${this.name} has the value ${value}, which was replaced or refused`);
    const lateMs = askedMs - this.#latestEndMs(write);
    assert(lateMs < CLOCK_SLACK_MS, `${this.name} is served ${lateMs} ms after its time`);
    program.progress();
  }

  #earliestEndMs(write: Write): number {
    let endMs = write.value === undefined ? 0 : write.askedMs + this.ttlMs;
    for (const { askedMs, answeredMs } of this.#touches)
      if (askedMs >= write.answeredMs && answeredMs < endMs - CLOCK_SLACK_MS)
        endMs = Math.max(endMs, askedMs + TOUCH_SHARE * this.ttlMs);
    return endMs;
  }

  /** A touch that begins after the end restores nothing. */
  #latestEndMs(write: Write): number {
    let endMs = write.answeredMs + this.ttlMs;
    for (const { askedMs, answeredMs } of this.#touches)
      if (askedMs < endMs + CLOCK_SLACK_MS && answeredMs >= write.askedMs)
        endMs = Math.max(endMs, answeredMs + this.ttlMs);
    return endMs;
  }
}
