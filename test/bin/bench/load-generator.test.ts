import { setImmediate as nextTurn } from 'node:timers/promises';
import t, { type Test } from '../../support/tap.ts';
import { LoadGenerator } from '../../../bin/bench/load-generator.ts';
import { until } from '../../support/until.ts';

/** Starts a generator whose clock and responses the test controls. */
function start(t: Test, slots: number, rate: number) {
  let nowMs = 0;
  t.intercept(performance, 'now', { value: () => nowMs });
  const startTimes: number[] = [];
  const inFlight: ((value?: unknown) => void)[] = [];
  const send = (_slot: number, startMs: number): Promise<unknown> => {
    startTimes.push(startMs);
    return new Promise((resolve) => inFlight.push(resolve));
  };
  const generator = new LoadGenerator({ send, onSuccess: () => 1, onFailure: () => {} }, slots, rate);
  generator.isMeasuring = true;
  const advanceTo = async (ms: number): Promise<void> => {
    await nextTurn();
    nowMs = ms;
    await nextTurn();
  };
  return { generator, finished: generator.run(), startTimes, inFlight, advanceTo };
}

t.test('at a fixed rate, a stall counts for every operation that it delays', async (t) => {
  const { generator, finished, startTimes, inFlight, advanceTo } = start(t, 1, 100);
  await advanceTo(1000);
  t.equal(inFlight.length, 1, 'the backlog is not sent');
  for (let i = 0; i < 3; i++) {
    inFlight.shift()!();
    await nextTurn();
  }
  generator.stop();
  inFlight.shift()!();
  await finished;
  t.strictSame(startTimes, [0, 10, 20, 30]);
  t.equal(generator.latencies.within(950), 0);
  t.strictSame([generator.operations, generator.missed, generator.longestGapMs], [4, 96, 1000]);
});

t.test('idle time at a low rate is not a gap', async (t) => {
  const { generator, finished, inFlight, advanceTo } = start(t, 4, 1);
  await advanceTo(7);
  inFlight.shift()!();
  await advanceTo(1000);
  (await until('the second operation', () => inFlight.shift()))();
  await advanceTo(1900);
  generator.stop();
  await finished;
  t.strictSame([generator.operations, generator.missed, generator.longestGapMs], [2, 0, 7]);
});

t.test('a saturated event loop distorts neither the latencies nor the duration', async (t) => {
  let nowMs = 0;
  t.intercept(performance, 'now', { value: () => nowMs });
  const send = async (): Promise<void> => {
    if (++nowMs === 10_000) generator.stop();
  };
  const generator = new LoadGenerator({ send, onSuccess: () => 1, onFailure: () => {} }, 1, 0);
  generator.deadlineMs = 1000;
  await generator.run();
  t.ok(nowMs < 1100, `stopped at ${nowMs}`);
  t.ok(generator.longestGapMs < 100, `longest gap ${generator.longestGapMs}`);
});
