// What the benchmarks' figures rest on, and one of them from end to end, for a moment.
import path from 'node:path';
import t from '../support/tap.ts';
import { throughputChart } from '../../bench/support/report/chart.ts';
import { Histogram } from '../../bin/bench/histogram.ts';
import type { Ledger } from '../../bench/support/load/load-job.ts';
import type { Point } from '../../bench/support/load/measure.ts';
import { medians } from '../../bench/support/report/medians.ts';
import { NumberSet, ValueMaker } from '../../bench/support/load/values.ts';
import { verifyStacks } from '../../bench/support/load/verify.ts';
import { Client } from '../../lib/client.ts';
import fc from '../support/fast-check.ts';
import { run } from '../support/run-program.ts';
import { FakeNode } from '../server/support/fake-node.ts';
import { testDir } from '../support/test-dir.ts';
import { distDirectory } from '../support/built.ts';

const THROUGHPUT = path.join(distDirectory(), 'bench/throughput.js');

t.test('percentiles are accurate to 2 %', async () => {
  const durations = fc.array(fc.double({ min: 0.001, max: 100_000, noNaN: true }), { minLength: 1 });
  await fc.assert(
    fc.property(durations, fc.double({ min: 0.001, max: 1, noNaN: true }), (all, share) => {
      const histogram = new Histogram();
      for (const ms of all) histogram.record(ms);
      const sorted = all.toSorted((a, b) => a - b);
      const exact = sorted[Math.max(1, Math.ceil(all.length * share)) - 1]!;
      return Math.abs(histogram.percentile(share) - exact) <= 0.02 * exact + 0.0002;
    }),
  );
});

const point: Point = {
  ...{ peer: 'cordwood', op: 'push', nodes: 3, concurrency: 1, connections: 1, value_bytes: 64 },
  ...{ ops_per_s: 100, p50_ms: 1, p99_ms: 5, p999_ms: 9, max_ms: 9 },
  ...{ servers_cpu_us_per_op: 1, leader_cpu_us_per_op: 1, client_cpu_us_per_op: 1 },
  ...{ device_bytes_per_op: null, flush_per_op: null, peak_rss_mb: 1, client_peak_rss_mb: 1 },
  ...{ verified: 10, failed: 0, missed: 0, faults: [] },
};

t.test('repetitions are combined to their median, with every error', async (t) => {
  const points = [300, 100, 200].map((ops_per_s) => ({ ...point, ops_per_s, faults: [`at ${ops_per_s}`] }));
  t.match(medians([...points, { ...point, concurrency: 2 }]), [
    { ops_per_s: 200, verified: 30, faults: ['at 300', 'at 100', 'at 200'] },
    { concurrency: 2, ops_per_s: 100 },
  ]);
});

t.test('the chart has a line for each load and percentile', async (t) => {
  const svg = throughputChart([point, { ...point, concurrency: 10 }, { ...point, op: 'pop' }]);
  t.equal([...svg.matchAll(/<polyline /g)].length, 2 + 2 * 2);
  t.equal([...svg.matchAll(/stroke-dasharray/g)].length, 2, 'the 99th percentile is told from the median');
  t.match(svg, /cordwood pop 64 B, 1 connection p99/);
});

t.test('lost, duplicated and invented values are found', async (t) => {
  const client = Client.local(new FakeNode());
  t.teardown(() => client.close());
  const worker = 7;
  const check = async (
    there: readonly number[],
    acknowledged: readonly number[],
    wanted: unknown,
  ): Promise<void> => {
    for (const number of there) {
      const values = new ValueMaker(worker, 16);
      while (values.next() < number);
      await client.stack('s').push(values.bytes);
    }
    const pushed = new NumberSet();
    for (const number of acknowledged) pushed.add(number);
    const ledger: Ledger = {
      ...{ worker, made: 40, pushed, popped: [], faults: [] },
      ...{ unknownPushes: 0, unknownPops: 0, refused: 0 },
    };
    t.match(await verifyStacks(client, ['s'], [ledger]), wanted);
  };
  await check([0, 1, 2, 39], [0, 1, 2, 39], { verified: 4, faults: [] });
  await check([0, 2], [0, 1, 2], { verified: 2, faults: ['1 acknowledged pushes are lost'] });
  await check([0, 1], [0], { verified: 1, faults: ['1 pushes that failed are there'] });
  await check([0, 1, 1], [0, 1], { faults: ['value 7/1 is there twice'] });
  await check([40], [], { faults: ['a value is there that was not made yet'] });
});

t.test('npm run bench works', async (t) => {
  const load = [
    '--ops=many,put,get,watch,lock,job,merged',
    '--conc=8',
    '--secs=0.2',
    '--warm=0.1',
    '--heat=0',
    '--log-ahead=0',
  ];
  const args = [THROUGHPUT, ...load, `--data=${testDir(t)}`, '--json'];
  const { code, stdout, stderr } = await run(process.execPath, args);
  t.equal(code, 0, stderr);
  const points = stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as Point);
  t.strictSame(
    points.map(({ op }) => op),
    ['many', 'put', 'get', 'watch', 'lock', 'job', 'merged'],
  );
  for (const { op, verified, faults, failed, p50_ms, ops_per_s } of points) {
    t.strictSame([failed, faults], [0, []], op);
    t.ok(ops_per_s > 0 && p50_ms > 0, op);
    // Of a lock or a job, nothing is left that could be looked at.
    t.equal(verified > 0, op !== 'lock' && op !== 'job', op);
  }
});
