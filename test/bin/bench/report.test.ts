// @shares-process
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Histogram } from '../../../bin/bench/histogram.ts';
import { LoadGenerator } from '../../../bin/bench/load-generator.ts';
import { driftOf } from '../../../bin/bench/measure-load.ts';
import { formatProgress, formatReport, summarize } from '../../../bin/bench/report.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import t, { type Test } from '../../support/tap.ts';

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

function reportOf(rates: number[], rate: number | null = null): string {
  const generator = new LoadGenerator(
    { send: async () => {}, onSuccess: () => 1, onFailure: () => {} },
    1,
    0,
  );
  return format(generator, rate, driftOf(rates));
}

function format(generator: LoadGenerator, rate: number | null, drift: number | null = null): string {
  const errors = { total: 0, unknownOutcome: 0, byCode: {} };
  return formatReport({
    ...{ workload: 'put', name: 'bench', connections: 1, valueBytes: 64, concurrency: 1, rate },
    ...{ warmUpMs: 0, durationMs: 6000, leaderChanges: 0, interrupted: false, cleanedUp: true },
    verification: { result: 'passed', verified: 0, lost: 0, unexpected: 0, unverifiable: 0 },
    ...summarize({ generator, elapsedMs: 6000, drift, errors, failure: null }),
  });
}

t.test('the report says if the throughput was not steady', async (t) => {
  t.match(reportOf([17, 23, 30, 40, 49, 51]), /^Not steady +the throughput was still rising, by 150 %/m);
  t.match(reportOf([50, 50, 50, 40, 25, 25]), /^Not steady +the throughput fell by 50 %/m);
  for (const rates of [[50, 48, 20, 51, 52, 49], [50], [0, 50], []])
    t.notMatch(reportOf(rates), /Not steady/);
  t.notMatch(reportOf([17, 51], 100), /Not steady/, 'a fixed rate does not depend on the warm-up');
});

/** Runs one caller at 100 operations/s in virtual time, until `endMs`. `respond` returns a duration and an outcome. */
async function reportAtRate(
  t: Test,
  endMs: number,
  respond: (nowMs: number) => [ms: number, succeeds: boolean],
): Promise<string> {
  let nowMs = 0;
  t.intercept(performance, 'now', { value: () => nowMs });
  const send = async (): Promise<void> => {
    await nextTurn();
    const [ms, succeeds] = respond(nowMs);
    nowMs += ms;
    if (nowMs >= endMs) generator.stop();
    if (!succeeds) throw new CordwoodError('TIMEOUT', 'no response');
  };
  const generator = new LoadGenerator({ send, onSuccess: () => 1, onFailure: () => {} }, 1, 100);
  generator.isMeasuring = true;
  await generator.run();
  return format(generator, 100);
}

t.test('at a fixed rate, an outage that lasts until the end shows in the latencies', async (t) => {
  const report = await reportAtRate(t, 20_000, (nowMs) => (nowMs < 5000 ? [10, true] : [5000, false]));
  t.match(report, /^Scheduled +2,000 operations: 500 succeeded, 3 failed, 1,497 not sent$/m);
  t.match(report, /^Not sent +1,497 operations, after an outage: no operation succeeded for 15 s$/m);
  t.match(report, /^Latency +p50 (4,9|5,0)\d\d ms, .* max 14,980 ms$/m);
  t.notMatch(report, /lower --rate/);
});

t.test('a lower rate is advised if the cluster responds, but too slowly', async (t) => {
  const report = await reportAtRate(t, 10_000, () => [20, true]);
  t.match(report, /^Not sent +500 operations; lower --rate or raise --concurrency$/m);
});
