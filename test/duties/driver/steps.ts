import assert from 'node:assert/strict';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { DirectStep } from '../../../lib/log/engine/direct-log-store.ts';
import type { Runtime } from '../../../lib/util/runtime.ts';

/** `answer`: the result of a request to the log reaches the node. `turn`: a callback of the node's event loop. */
export type StepKind = DirectStep | 'answer' | 'turn';

/** No case needs nearly as many. A planted bug may make a node spin. */
const MAX_STEPS = 20_000;

/** The clock and all asynchronous steps of one process. Nothing happens unless the test lets it. */
export class Steps implements Runtime {
  nowMs = 10_000;
  /** How far the wall clock is ahead. It grows while a host is suspended. */
  wallAheadMs = 1_700_000_000_000;
  /** Steps of these kinds wait. */
  readonly held: Set<StepKind> = new Set();
  /** After this many further steps, all wait. */
  budget: number = Infinity;
  readonly #queue: { readonly kind: StepKind; readonly run: () => void }[] = [];
  readonly #timers = new Set<{ readonly atMs: number; readonly callback: () => void }>();
  #random: number;
  #taken = 0;

  constructor(seed: number) {
    this.#random = seed;
  }

  get isIdle(): boolean {
    return this.#queue.length === 0;
  }

  readonly now = (): number => this.nowMs;
  readonly wallNow = (): number => this.nowMs + this.wallAheadMs;
  readonly busyMs = (): number => 0;
  readonly random = (): number => (this.#random = (this.#random * 48_271) % 2_147_483_647);
  readonly defer = (callback: () => void): void => this.add('turn', callback);

  readonly timer = (delayMs: number, callback: () => void): (() => void) => {
    const timer = { atMs: this.nowMs + Math.max(delayMs, 1), callback };
    this.#timers.add(timer);
    return () => void this.#timers.delete(timer);
  };

  add(kind: StepKind, run: () => void): void {
    this.#queue.push({ kind, run });
  }

  /** Lets `ms` pass, and takes all steps that are not held. */
  async run(ms: number): Promise<void> {
    for (const untilMs = this.nowMs + ms; ;) {
      await nextTurn();
      assert.ok(this.#taken++ < MAX_STEPS, 'the node spins');
      const at = this.#queue.findIndex(({ kind }) => !this.held.has(kind));
      if (at >= 0 && this.budget > 0) {
        this.budget--;
        this.#queue.splice(at, 1)[0]!.run();
        continue;
      }
      const [timer] = [...this.#timers].sort((a, b) => a.atMs - b.atMs);
      this.nowMs = Math.max(this.nowMs, Math.min(timer?.atMs ?? Infinity, untilMs));
      if (ms === 0 || timer === undefined || timer.atMs > untilMs) return;
      this.#timers.delete(timer);
      timer.callback();
    }
  }
}
