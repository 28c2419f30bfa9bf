import t from 'tap';
import { BULL_OP } from '../../../lib/data/bullmq/state/calls.ts';
import { checkPrefetch, ITEMS, keyOf, scattered } from '../../bytes/paging/twins.ts';

const bull = (name: string, ...inputs: unknown[]): unknown[] => [BULL_OP, name, ['bull:q', ...inputs]];

t.test('jobs on disk are read in groups', async (t) => {
  checkPrefetch(
    t,
    (n) =>
      bull('add', [[keyOf((n * 331) % ITEMS).slice(0, 100), 'job', `"${n}"`.padEnd(600), '{}', 1, null]]),
    (twins) => twins.apply(scattered.map(() => bull('take', 1, ['token', 30_000, null, null, null]))),
  );
});
