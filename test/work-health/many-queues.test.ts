// @shares-process
// A namespace with more queues than a survey keeps, beside a small one.
import t from '../support/tap.ts';
import { WORK } from '../../lib/machine/abilities.ts';
import { CONTENTS } from '../../lib/machine/router.ts';
import type { QueueReport } from '../../protocol/client/work-list.ts';
import { WorkMonitor } from '../../lib/work-health/work-monitor.ts';
import { systemRuntime } from '../../lib/util/runtime.ts';

const totals = { pushed: 0, done: 0, failedTries: 0, failed: 0 };

function part(count: number, waitingIn: (i: number) => number): object {
  return {
    *[WORK](): Iterable<QueueReport> {
      for (let i = 0; i < count; i++) {
        const jobs = { waiting: waitingIn(i), delayed: 1, taken: 0, failed: 0 };
        yield {
          type: 'queues',
          name: `q${i}`,
          jobs,
          paused: false,
          limited: false,
          oldestWaitingMs: 0,
          totals,
          schedules: [],
        };
      }
    },
  };
}

t.test('the small one is current at once, and the large one keeps its backlogs', async (t) => {
  const count = 45_000;
  let [nowMs, waiting] = [0, 1];
  const children = [
    { namespace: 'chat', machine: part(count, (i) => Number(i >= count - 20_010)) },
    { namespace: 'shop', machine: part(1, () => waiting) },
  ];
  const monitor = new WorkMonitor({
    core: { role: 'follower' },
    state: { timeMs: 0, machine: { [CONTENTS]: { children: () => children } } },
    clock: { read: () => nowMs },
    loop: { stopped: false },
    runtime: { ...systemRuntime, now: () => nowMs },
  } as unknown as ConstructorParameters<typeof WorkMonitor>[0]);
  t.match(
    await monitor.list({}),
    { total: 1, partial: true, queues: [{ namespace: 'shop' }] },
    'nobody waits for the large one',
  );
  await monitor.refresh();
  const { queues, omitted } = monitor.survey();
  t.equal(queues.filter(({ jobs }) => jobs.waiting > 0).length, 20_001);
  t.strictSame(omitted, [{ namespace: 'chat', queues: 25_000, backlogs: 10 }]);
  [nowMs, waiting] = [10, 7];
  t.match(await monitor.list({}, 'shop'), { partial: false, timeMs: 10, queues: [{ jobs: { waiting: 7 } }] });
  t.match(await monitor.list({}, 'chat'), { partial: true, timeMs: 0 });
});
