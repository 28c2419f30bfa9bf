// @shares-process
import t from '../../../support/tap.ts';
import { MAX_TIMER_MS } from '../../../../lib/util/check-options.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';
import { TurnTimer } from '../../../../lib/node/0-base/loop/turn-loop.ts';

t.test('several timers replace one that is too long for Node.js', async (t) => {
  let nowMs = 0.5;
  let turns = 0;
  const delaysMs: number[] = [];
  const ringing: (() => void)[] = [];
  const runtime = {
    ...systemRuntime,
    now: () => nowMs,
    timer: (delayMs: number, callback: () => void) => {
      delaysMs.push(delayMs);
      ringing.push(callback);
      return () => undefined;
    },
  };
  const timer = new TurnTimer(
    runtime,
    () => false,
    () => {
      turns++;
    },
  );
  timer.arm(nowMs + 1.5 * MAX_TIMER_MS);
  nowMs += MAX_TIMER_MS;
  ringing.shift()!();
  t.equal(turns, 0);
  nowMs += MAX_TIMER_MS / 2;
  ringing.shift()!();
  t.equal(turns, 1);
  t.strictSame(delaysMs, [MAX_TIMER_MS, Math.ceil(MAX_TIMER_MS / 2)]);
});

t.test('a turn during which the node stops leaves no timer that keeps the process alive', async (t) => {
  const runtime = { ...systemRuntime, timer: () => (t.fail('a timer was set'), () => undefined) };
  const timer = new TurnTimer(
    runtime,
    () => false,
    () => undefined,
  );
  timer.cancel();
  timer.arm(runtime.now() + 1000);
  t.pass();
});
