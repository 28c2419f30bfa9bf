// @shares-process
import t from '../../support/tap.ts';
import { PrometheusText } from '../../../lib/server/metrics/prometheus-text.ts';

t.test('a node keeps working while it renders the series of many queues', async (t) => {
  const count = 5001;
  let turn = 0;
  let next = setImmediate(function tick() {
    turn++;
    next = setImmediate(tick);
  });
  t.teardown(() => clearImmediate(next));
  const turns = new Set<number>();
  const labelsOf = (i: number): { queue: string } => ({
    get queue() {
      turns.add(turn);
      return `q${i}`;
    },
  });
  const text = new PrometheusText();
  text.gauge('none', 'Empty.', []);
  text.gauge(
    'jobs',
    'Two\nlines.',
    Array.from({ length: count }, (_, i) => [labelsOf(i), i] as const),
  );
  const [none, jobs] = (await text.render()).split('\n\n');
  t.ok(turns.size > 2, 'in several turns of the event loop');
  t.equal(none, '# HELP none Empty.\n# TYPE none gauge');
  const lines = Array.from({ length: count }, (_, i) => `jobs{queue="q${i}"} ${i}`);
  t.equal(jobs, ['# HELP jobs Two\\nlines.', '# TYPE jobs gauge', ...lines].join('\n'));
});
