import t from 'tap';
import { PeriodicTasks } from '../../../lib/log/thread/log-worker.ts';

/** A task every second that rests for nine more, and the times at which it was done up to `untilMs`. */
function doneAt(followsWork: boolean, untilMs: number, workMs: readonly number[]): number[] {
  const done: number[] = [];
  const tasks = new PeriodicTasks();
  const run = (nowMs: number): number => {
    done.push(nowMs);
    return 9000;
  };
  tasks.add({ intervalMs: 1000, followsWork, run }, 0);
  for (let now = 0; now <= untilMs; now += 100) {
    if (workMs.includes(now)) tasks.worked(now);
    if (tasks.nextMs <= now) tasks.run(now);
  }
  return done;
}

t.test('a task runs less often while the log is idle', async (t) => {
  t.same(doneAt(true, 20_000, []), [0, 10_000, 20_000]);
});

t.test('activity of the log ends a task’s longer pause', async (t) => {
  // The disk was filled in the ten seconds in which nobody was to look at it.
  t.same(doneAt(true, 4000, [500]), [0, 1500]);
  t.same(doneAt(true, 4000, [500, 700, 1600]), [0, 1500, 2600], 'and more of it puts nothing off');
  t.same(doneAt(false, 10_000, [500]), [0, 10_000], 'a rest that has another reason goes on');
});

t.test('a task without an interval never runs', async (t) => {
  const tasks = new PeriodicTasks();
  tasks.add({ intervalMs: 0, followsWork: true, run: () => t.fail('done') as never }, 0);
  tasks.worked(0);
  tasks.run(1);
  t.equal(tasks.nextMs, Infinity);
});
