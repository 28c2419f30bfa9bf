// @shares-process
import t from '../../support/tap.ts';
import { PeriodicTask } from '../../../lib/log/thread/log-worker.ts';

/** A task every second that rests for nine more, and the times at which it was done up to `untilMs`. */
function doneAt(untilMs: number, workMs: readonly number[]): number[] {
  const done: number[] = [];
  const task = new PeriodicTask(1000, 0, (nowMs) => {
    done.push(nowMs);
    return 9000;
  });
  for (let now = 0; now <= untilMs; now += 100) {
    if (workMs.includes(now)) task.hurry(now);
    task.runIfDue(now);
  }
  return done;
}

t.test('a task runs less often while the log is idle', async (t) => {
  t.strictSame(doneAt(20_000, []), [0, 10_000, 20_000]);
});

t.test('activity of the log ends a task’s longer pause', async (t) => {
  // The disk was filled in the ten seconds in which nobody was to look at it.
  t.strictSame(doneAt(4000, [500]), [0, 1500]);
  t.strictSame(doneAt(4000, [500, 700, 1600]), [0, 1500, 2600], 'and more of it puts nothing off');
});

t.test('a task without an interval never runs', async (t) => {
  const task = new PeriodicTask(0, 0, () => t.fail('done') as never);
  task.hurry(0);
  task.runIfDue(1);
  t.equal(task.dueMs, Infinity);
});
