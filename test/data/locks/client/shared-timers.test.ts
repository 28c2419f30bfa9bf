import t from '../../../support/tap.ts';
import { SharedTimer } from '../../../../lib/data/locks/client/held-lock.ts';
import { type Runtime, systemRuntime } from '../../../../lib/util/runtime.ts';

/** Timers that run when the test says so. */
class Clock {
  nowMs = 1000;
  readonly timers = new Map<() => void, number>();
  readonly runtime: Runtime = {
    ...systemRuntime,
    now: () => this.nowMs,
    timer: (delayMs, callback) => {
      this.timers.set(callback, this.nowMs + delayMs);
      return () => this.timers.delete(callback);
    },
  };

  pass(ms: number): void {
    this.nowMs += ms;
    for (const [run, dueMs] of this.timers) if (dueMs <= this.nowMs && this.timers.delete(run)) run();
  }
}

t.test('what is due at about the same time shares a timer', async (t) => {
  const clock = new Clock();
  const ran: number[] = [];
  const run = (dueMs: number): void => void ran.push(dueMs);
  const at = (dueMs: number): (() => void) => {
    const timer = SharedTimer.at(clock.runtime, dueMs);
    const place = timer.add(run, dueMs);
    return () => timer.cancel(place);
  };
  at(1150);
  at(1100);
  at(1103);
  const cancel = at(1104);
  t.equal(clock.timers.size, 2);
  cancel();
  clock.pass(100);
  t.strictSame(ran, [1100, 1103]);
  cancel();
  at(1101);
  t.equal(clock.timers.size, 2, 'one that has run takes nothing more');
  clock.pass(1);
  t.strictSame(ran, [1100, 1103, 1101]);
  clock.pass(49);
  t.strictSame(ran, [1100, 1103, 1101, 1150]);
});

t.test('an empty timer does not keep the process alive', async (t) => {
  const clock = new Clock();
  const added = Array.from({ length: 1000 }, () => {
    const timer = SharedTimer.at(clock.runtime, 2000);
    return { timer, place: timer.add(() => t.fail('was cancelled'), null) };
  });
  t.ok(clock.timers.size > 1 && clock.timers.size < 100);
  for (const { timer, place } of added) {
    timer.cancel(place);
    timer.cancel(place);
  }
  t.equal(clock.timers.size, 0);
  let ran = false;
  SharedTimer.at(clock.runtime, 2000).add(() => (ran = true), null);
  clock.pass(1000);
  t.equal(ran, true);
});

t.test('a process need not stay until a lock would be renewed', async (t) => {
  const waitingFor = (): number =>
    process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout').length;
  const before = waitingFor();
  const timer = SharedTimer.at(systemRuntime, systemRuntime.now() + 60_000);
  const place = timer.add(() => undefined, null);
  t.equal(waitingFor(), before);
  timer.cancel(place);
  const cancel = systemRuntime.timer(60_000, () => undefined);
  t.equal(waitingFor(), before + 1, 'other timers keep it');
  cancel();
});
