// @shares-process
import { Histogram } from '../../../bin/bench/histogram.ts';
import { formatProgress } from '../../../bin/bench/report.ts';
import t from '../../support/tap.ts';

t.test('the progress line does not exceed the duration while the last operations complete', async (t) => {
  const shown = (elapsedMs: number, durationMs: number) =>
    formatProgress(
      { elapsedMs, operationsPerSecond: 0, latencies: new Histogram(), errors: 0 },
      { concurrency: 1, rate: null, warmUpMs: 0, durationMs },
    )
      .trim()
      .split(' ')[0];
  t.strictSame(
    [shown(999, 5000), shown(6001, 5000), shown(2000, 1500), shown(1_200_000, 3_600_000)],
    ['1/5', '5/5', '1.5/1.5', '1,200/3,600'],
  );
});
