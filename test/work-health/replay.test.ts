// @shares-process
import t from '../support/tap.ts';
import { WORK } from '../../lib/machine/abilities.ts';
import { systemRuntime } from '../../lib/util/runtime.ts';
import { WorkMonitor } from '../../lib/work-health/work-monitor.ts';

/** A leader of term 2 that has applied one of nine entries. Its queue has a job for each. */
function replaying(commitIndex: number): { list: Promise<object>; turn(index: number, nowMs: number): void } {
  const watchers = new Set<() => void>();
  const loop = {
    now: 0,
    runtime: systemRuntime,
    watch: watchers.add.bind(watchers),
    unwatch: watchers.delete.bind(watchers),
  };
  const machine = {
    *[WORK](): Iterable<object> {
      const jobs = { waiting: state.appliedIndex, delayed: 0, taken: 0, failed: 0 };
      yield { type: 'queues', name: 'mail', jobs, oldestWaitingMs: 0, totals: {}, schedules: [] };
    },
  };
  const state = { appliedIndex: 1, timeMs: 0, machine };
  const monitor = new WorkMonitor({
    core: { role: 'leader', term: 2, prevIndex: 0, commitIndex, termAt: (i: number) => (i < 9 ? 1 : 2) },
    state,
    loop,
    clock: { read: () => 0 },
    waiters: { waiting: () => [] },
    runtime: systemRuntime,
  } as unknown as ConstructorParameters<typeof WorkMonitor>[0]);
  return {
    list: Promise.resolve(monitor.adminOps['work']!.run(new Map() as never, null as never)),
    turn(index, nowMs) {
      [state.appliedIndex, loop.now] = [index, nowMs];
      for (const watcher of watchers) watcher();
    },
  };
}

t.test('a leader that is replaying its log does not list the queues of the past', async (t) => {
  const quick = replaying(9);
  quick.turn(9, 10);
  t.match(await quick.list, { queues: [{ jobs: { waiting: 9 } }] });
  const slow = replaying(9);
  slow.turn(5, 60_000);
  await t.rejects(slow.list, { code: 'BUSY' });
  const stuck = replaying(1);
  stuck.turn(1, 60_000);
  t.match(await stuck.list, { total: 1 }, 'one that can commit nothing shows what it has');
});
