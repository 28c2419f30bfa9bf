// Local counting on a manual clock, against a model of the replicated counter.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Random } from '../../../lib/core/random.ts';
import { LocalCounts, MAX_KEYS, type Merge } from '../../../lib/data/counters/client/local-counts.ts';
import { pause, type Runtime, systemRuntime } from '../../../lib/util/runtime.ts';
import { divertWarnings } from '../../../lib/util/warn-once.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import t from '../../support/tap.ts';

const SYNC_MS = 20;
const COMMIT_MS = 6;
const WINDOW_MS = 60_000;
const warnings: string[] = [];
divertWarnings((code) => warnings.push(code));

class Model {
  nowMs = 0;
  /** The counter. */
  value = 0;
  merges = 0;
  failure: CordwoodError | undefined;
  readonly #timers = new Map<() => void, number>();
  readonly #runtime: Runtime = {
    ...systemRuntime,
    now: () => this.nowMs,
    timer: (delayMs, callback) => {
      this.#timers.set(callback, this.nowMs + delayMs);
      return () => this.#timers.delete(callback);
    },
  };

  readonly merge: Merge = async (hits, ttlMs) => {
    this.merges++;
    await pause(this.#runtime, COMMIT_MS / 2);
    if (this.failure !== undefined) throw this.failure;
    const value = (this.value += hits);
    await pause(this.#runtime, COMMIT_MS / 2);
    return { value, remainingMs: ttlMs };
  };

  replica(): LocalCounts {
    return LocalCounts.of({ runtime: this.#runtime }, SYNC_MS)!;
  }

  async hit(counts: LocalCounts, key = 'k', windowMs = WINDOW_MS): Promise<number> {
    return (await counts.add(key, 1, windowMs, this.merge)).value;
  }

  async advance(ms: number): Promise<void> {
    for (let i = 0; i < ms; i++) {
      this.nowMs++;
      for (const [callback, dueMs] of this.#timers)
        if (dueMs <= this.nowMs && this.#timers.delete(callback)) callback();
      await nextTurn();
    }
  }
}

t.test('the overshoot is at most (replicas − 1) × min(limit, burst)', async (t) => {
  let highestShare = 0;
  for (let seed = 1; seed <= 24; seed++) {
    const [model, rng] = [new Model(), new Random(seed)];
    const limit = seed % 3 === 0 ? 10 : 100;
    const replicas = Array.from({ length: 1 + (seed % 4) }, () => ({
      counts: model.replica(),
      fromMs: rng.between(0, 200),
    }));
    let [hits, allowed] = [0, 0];
    for (; model.nowMs < 320; await model.advance(1)) {
      for (const { counts, fromMs } of replicas) {
        if (model.nowMs < fromMs) continue;
        hits++;
        if ((await model.hit(counts)) <= limit) allowed++;
      }
    }
    await model.advance(2 * SYNC_MS);
    // Each replica receives one hit per millisecond.
    const bound = (replicas.length - 1) * Math.min(limit, SYNC_MS + COMMIT_MS);
    t.ok(allowed >= limit && allowed <= limit + bound, `seed ${seed}: ${allowed} of ${limit} + ${bound}`);
    t.equal(model.value, hits, 'every hit is merged once');
    t.ok(model.merges <= (replicas.length * model.nowMs) / SYNC_MS, 'one merge per interval');
    if (bound > 0) highestShare = Math.max(highestShare, (allowed - limit) / bound);
  }
  t.equal(highestShare, 1, 'the bound is reached');
});

t.test('at a low rate, the overshoot is one hit for each other replica', async (t) => {
  const model = new Model();
  const replicas = [model.replica(), model.replica(), model.replica()];
  const limit = 5;
  let allowed = 0;
  for (let i = 0; i < 12; i++) {
    if ((await model.hit(replicas[i % replicas.length]!)) <= limit) allowed++;
    await model.advance(3 * SYNC_MS);
  }
  t.equal(allowed, limit + replicas.length - 1);
});

t.test('rejected hits are retried with backoff, and reported once', async (t) => {
  const model = new Model();
  const counts = model.replica();
  model.failure = new CordwoodError('NO_LEADER', 'no leader');
  for (; model.nowMs < 1000; await model.advance(10)) await model.hit(counts);
  t.equal(await model.hit(counts), 101);
  t.ok(model.merges <= 6);
  t.strictSame(warnings, ['CORDWOOD_RATE_LIMIT_SYNC']);
  model.failure = undefined;
  await model.advance(1100);
  t.equal(model.value, 101);
});

t.test('hits with an unknown outcome are not sent twice, and still count locally', async (t) => {
  const model = new Model();
  const counts = model.replica();
  model.failure = new CordwoodError('OUTCOME_UNKNOWN', 'lost');
  await model.hit(counts);
  await model.advance(100);
  model.failure = undefined;
  await model.hit(counts);
  await model.advance(100);
  t.strictSame([model.value, await model.hit(counts)], [1, 3]);
});

t.test('unsent hits end with their window', async (t) => {
  const model = new Model();
  const counts = model.replica();
  await model.hit(counts, 'k', 5);
  await model.advance(50);
  t.strictSame([model.merges, await model.hit(counts)], [0, 1]);
});

t.test('a flood of keys has bounded memory, yields, and does not evict a busy key', async (t) => {
  const model = new Model();
  const counts = model.replica();
  for (let i = 0; i < 3; i++) await model.hit(counts);
  let hasYielded = false;
  setImmediate(() => (hasYielded = true));
  for (let i = 0; i < 2 * MAX_KEYS; i++) await model.hit(counts, String(i));
  t.ok(counts.size <= MAX_KEYS);
  t.ok(hasYielded);
  t.equal(model.merges, 5000, 'only one batch is in flight');
  t.equal(await model.hit(counts), 4);
});
