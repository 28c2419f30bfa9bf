// @shares-process
import { performance } from 'node:perf_hooks';
import { setImmediate as nextTurn } from 'node:timers/promises';
import t from '../support/tap.ts';
import { StartQueue } from '../../lib/client/start-queue.ts';
import { systemRuntime } from '../../lib/util/runtime.ts';

t.test('quick handlers seldom cost a turn of the event loop, and slow ones always get one', async (t) => {
  let nowMs = 0;
  performance.now = () => nowMs;
  t.teardown(() => void Reflect.deleteProperty(performance, 'now'));
  const deferred: (() => void)[] = [];
  const runtime = { ...systemRuntime, defer: (callback: () => void) => void deferred.push(callback) };
  let started = 0;
  const queue = new StartQueue<number>(runtime, (tookMs) => {
    started++;
    nowMs += tookMs;
  });
  /** Each answer arrives separately. Returns how many handlers have started, and how many turns are awaited. */
  const answer = async (...durationsMs: number[]): Promise<number[]> => {
    for (const ms of durationsMs) queue.add(ms);
    queue.run();
    await nextTurn();
    return [started, deferred.length];
  };
  for (let i = 0; i < 600; i++) await answer(0.01);
  t.strictSame(await answer(0.01, 0.01), [602, 0]);
  t.strictSame(await answer(30), [603, 1]);
  t.strictSame(await answer(30, 30), [603, 1]);
  deferred.pop()!();
  t.strictSame(await answer(), [604, 1]);
  deferred.pop()!();
  t.equal(started, 605);
});
