import t from '../support/tap.ts';
import { rowsOf } from './support/fences.ts';
import { readMetrics } from './support/node-metrics.ts';

t.test('docs/metrics.md lists exactly the metrics of a running node, with their types', async (t) => {
  const metrics = await readMetrics(t);
  const listed = rowsOf('docs/metrics.md', 'metric').flatMap(([names, type]) =>
    names!.match(/cordwood_\w+/g)!.map((name) => [name, type]),
  );
  t.strictSame(Object.fromEntries(listed), metrics);
  t.equal(listed.length, Object.keys(metrics).length, 'no metric is listed twice');
});
