// @shares-process
import t from '../../support/tap.ts';
import { BULL_OP } from '../../../lib/extensions/bullmq/state/calls.ts';
import { checkPrefetch, ITEMS, keyOf, scattered, Twins } from '../../bytes/paging/twins.ts';

const bull = (name: string, ...inputs: unknown[]): unknown[] => [BULL_OP, name, ['bull:q', ...inputs]];

t.test('jobs on disk are read in groups', async (t) => {
  checkPrefetch(
    t,
    (n) =>
      bull('add', [[keyOf((n * 331) % ITEMS).slice(0, 100), 'job', `"${n}"`.padEnd(600), '{}', 1, null]]),
    (twins) => twins.apply(scattered.map(() => bull('take', 1, ['token', 30_000, null, null, null]))),
  );
});

t.test('the oldest jobs of a backlog share their pages, if BullMQ has numbered them', async (t) => {
  const twins = new Twins(() => bull('add', [[null, 'job', '{}'.padEnd(200), '{}', 1, null]]));
  const takes = Array.from({ length: 200 }, () => bull('take', 1, ['token', 30_000, null, null, null]));
  const { misses } = twins.count(() => twins.apply(takes));
  t.ok(misses < takes.length / 4, `${misses} misses`);
});
