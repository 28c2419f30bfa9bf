// Every benchmark runs for a moment, so that none stops working unnoticed.
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { BENCHMARKS } from '../../bench/benchmarks.ts';
import { installed } from '../../bench/peers/peer-process.ts';
import type { Point } from '../../bench/support/load/measure.ts';
import { lackForHosts } from '../../bench/outages/hosts.ts';
import { lackForZones } from '../../bench/zones/network.ts';
import { root } from '../support/root.ts';
import { run } from '../support/run-program.ts';
import { testDir } from '../support/test-dir.ts';
import { distDirectory } from '../support/built.ts';

const MAIN = path.join(distDirectory(), 'bench/main.js');
const bench = (...args: string[]) => run(process.execPath, [MAIN, ...args]);
/** They keep nothing on disk. */
const IN_MEMORY = ['calls', 'failover outages', 'machine-apply', 'bullmq-apply'];
/** Why a benchmark cannot run here. */
const LACKS: Record<string, string | false> = {
  resp: spawnSync('redis-benchmark', ['--version']).status !== 0 && 'it needs redis-benchmark',
  zones: lackForZones() !== null && `it needs ${lackForZones()}`,
  'failover outages': lackForHosts() !== null && `it needs ${lackForHosts()}`,
  dapr: process.platform === 'win32' && 'it needs Unix sockets',
  'pauses rewrite': process.platform !== 'linux' && 'it needs Linux',
  'large-state': process.platform !== 'linux' && 'it needs Linux',
};
/** What shows that it has measured something, where a row that ends in a number would not. */
const SHOWS: Record<string, RegExp> = {
  'large-state':
    /collection[^]*random gets a second +[\d,.]+ {2}at least 10,000[^]*small-jobs[^]*resident memory/,
  'first-seconds': /^new cluster +1 +[1-9].*\nwarm +1 +[1-9].*\nnew leader +1 +[1-9]/m,
  latency: /^cordwood +\d/m,
  everyday: /longest wait in 3 s, ms +\d/,
  crowd: /^workers +\d/m,
  jobs: /^ *job +8 +1 +200 .* [1-9][\d,]*$/m,
};

for (const name of Object.keys(BENCHMARKS))
  t.test(name, { skip: LACKS[name] ?? false }, async (t) => {
    const data = IN_MEMORY.includes(name) ? [] : [`--data=${testDir(t)}`];
    const revision = name === 'compare' ? [root] : [];
    const { code, stdout, stderr } = await bench(...name.split(' '), ...revision, '--short', ...data);
    // So short a run may miss a mark of speed, or see memory grow.
    const hasMissed =
      stdout.includes('MISSED') || /^grew: [\w, ]+\n$/.test(stderr.replaceAll(/^\[ *\d+ %\] .*\n/gm, ''));
    t.equal(code, hasMissed ? 1 : 0, stderr);
    t.match(stdout, SHOWS[name] ?? /\S.*[ |] *[1-9][\d,.]*\b.*\n/);
    t.notMatch(stdout, /undefined/);
  });

t.test('throughput with and without TLS, and its chart', async (t) => {
  const directory = testDir(t);
  const chart = path.join(directory, 'chart.svg');
  const load = [
    '--ops=push,top',
    '--conc=1,64',
    '--secs=0.2',
    '--warm=0.1',
    '--heat=0',
    '--client-tls',
    '--log-ahead=0',
  ];
  const args = ['throughput', ...load, `--data=${directory}`, `--chart=${chart}`, '--json'];
  const { code, stdout, stderr } = await bench(...args);
  t.equal(code, 0, stderr);
  const points = stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as Point);
  t.strictSame(
    points.map(({ op, concurrency, peer }) => [op, concurrency, peer]),
    ['push', 'top'].flatMap((op) =>
      [1, 64].flatMap((concurrency) => ['cordwood', 'TLS'].map((peer) => [op, concurrency, peer])),
    ),
  );
  for (const { verified, faults, failed, p50_ms, p99_ms, ops_per_s, servers_cpu_us_per_op } of points) {
    t.strictSame([failed, faults], [0, []]);
    t.ok(verified > 0 && ops_per_s > 0 && p50_ms > 0 && p99_ms >= p50_ms && servers_cpu_us_per_op >= 0);
  }
  t.match(readFileSync(chart, 'utf8'), /^<svg /);
});

t.test('the floor keeps small and large values, also on several connections', async (t) => {
  const load = ['--ceiling', '--ops=push,mixed,top', '--values=64,300000', '--conns=1,3', '--json'];
  const { code, stdout, stderr } = await bench('throughput', '--short', ...load, `--data=${testDir(t)}`);
  t.equal(code, 0, stderr);
  const points = stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as Point)
    .filter(({ peer }) => peer === 'floor');
  t.strictSame(
    points.map(({ op, value_bytes, connections, verified, faults }) => [
      op,
      value_bytes,
      connections,
      verified > 0,
      faults,
    ]),
    ['push', 'mixed'].flatMap((op) =>
      [64, 300_000].flatMap((bytes) => [1, 3].map((connections) => [op, bytes, connections, true, []])),
    ),
  );
});

t.test('zones reports calls at the leader in round trips', { skip: LACKS['zones']! }, async (t) => {
  const load = ['--callers=leader', '--ops=put,get', '--trip-ms=10', '--sync-ms=0'];
  const { code, stdout, stderr } = await bench('zones', '--short', ...load, `--data=${testDir(t)}`);
  t.equal(code, 0, stderr);
  t.match(stdout, /p50 round trips.*\nput +Cordwood +200( +[\d,.]+){4}\nget +Cordwood +200( +[\d,.]+){4}\n/);
});

t.test(
  'stack operations beside ioredis',
  { skip: installed('redis-server') === null && 'it needs redis-server' },
  async (t) => {
    const load = ['--peers=ioredis,ioredis+wait', '--ops=push,mixed,top', '--json'];
    const { code, stdout, stderr } = await bench('peers', '--short', ...load, `--data=${testDir(t)}`);
    t.equal(code, 0, stderr);
    const points = stdout
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as Point);
    t.strictSame(
      points.map(({ op, peer, verified, faults }) => [op, peer, verified > 0, faults]),
      ['push', 'mixed', 'top'].flatMap((op) =>
        ['ioredis', 'ioredis+wait', 'cordwood'].map((peer) => [op, peer, true, []]),
      ),
    );
  },
);

t.test(
  'first-seconds compares each phase with a replicated Redis',
  { skip: installed('redis-server') === null && 'it needs redis-server' },
  async (t) => {
    const load = ['--conc=1,4', `--data=${testDir(t)}`];
    const { code, stdout, stderr } = await bench('first-seconds', '--short', ...load);
    t.equal(code, 0, stderr);
    const rows = stdout
      .split('\n')
      .filter((line) => / [01] of 1$/.test(line))
      .map((line) => line.replaceAll(',', '').split(/ {2,}/));
    t.strictSame(
      rows.map(([phase, inFlight]) => [phase, inFlight]),
      ['1', '4'].flatMap((inFlight) =>
        ['new cluster', 'warm', 'new leader'].map((phase) => [phase, inFlight]),
      ),
    );
    for (const [, , ours, , peer, ratio] of rows) t.equal(ratio, (Number(ours) / Number(peer)).toFixed(2));
    t.match(stdout, /with 2 replicas[^]*SMOKE TEST/);
  },
);

t.test('stack operations with TLS and a token', async (t) => {
  const load = ['--peers=cordwood+tls', '--ops=mixed'];
  const { code, stdout, stderr } = await bench('peers', '--short', ...load, `--data=${testDir(t)}`);
  t.equal(code, 0, stderr);
  t.match(stdout, /\ncordwood\+tls \/ cordwood +mixed +8 +1 +64 +\d/);
});

t.test('the list, and a name that is not in it', async (t) => {
  t.match((await bench('--help')).stdout, /^ {2}pauses requests +how long/m);
  t.match(await bench('pauses'), { code: 2, stderr: /no benchmark "pauses"[^]*pauses overload/ });
});

t.test('the scripts bench:NAME lead to benchmarks', async (t) => {
  const { scripts } = JSON.parse(readFileSync(path.join(root, 'package.json'), 'utf8')) as {
    scripts: Record<string, string>;
  };
  for (const [script, command] of Object.entries(scripts).filter(([name]) => name.startsWith('bench:')))
    t.ok(Object.hasOwn(BENCHMARKS, /bench -- (.*?)( --.*)?$/.exec(command)![1]!), script);
});
