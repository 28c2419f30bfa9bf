import { readdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { countLocalNodes } from '../../../bin/bench/advice.ts';
import type { BenchReport } from '../../../bin/bench/report.ts';
import { Client } from '../../../lib/client.ts';
import { newToken } from '../../../lib/server/access/identities.ts';
import { readDocument } from '../../docs/support/fences.ts';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import { PROGRAM, type Running, start } from '../../support/run-program.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';
import { CommandHost, run } from '../support/run-command.ts';
import { withDefaults } from '../../support/with-defaults.ts';

const TOKENS = Object.fromEntries(['shop', 'pusher'].map((name) => [name, newToken(name)]));
const tokenOf = (user: string): string => TOKENS[user]!.token;
const user = (name: string, settings: object): object => ({
  tokens: [TOKENS[name]!.digest],
  rights: ['read', 'write'],
  ...settings,
});
const only = [
  { kind: 'stacks', prefix: 'own/', operations: ['push', 'pop', 'drop'] },
  { kind: 'maps', prefix: 'own/', operations: ['put', 'get', 'list', 'clear'] },
  { kind: 'queues', prefix: 'own/', operations: ['push', 'take', 'ack', 'info', 'drop'] },
];
const auth = {
  anonymous: { rights: ['read', 'write'] },
  users: {
    shop: user('shop', { namespace: 'shop', only }),
    pusher: user('pusher', { namespace: 'shop', only: [{ kind: 'stacks', operations: ['push', 'pop'] }] }),
  },
  namespaces: { small: { maxBytes: 10_000 } },
};
const cluster = await TestCluster.start(t, {
  prepare: (dir) => writeFileSync(path.join(dir, 'auth.json'), JSON.stringify(auth)),
  argsOf: (_id, dir) => ['--auth', path.join(dir, 'auth.json')],
});
const client = await cluster.client({ namespace: 'shop', timeoutMs: 60_000 });
const host = new CommandHost();
t.teardown(() => host.close());
await client.stack('bench-other').push('not part of any benchmark');

const CONNECTION = ['--addr', cluster.addresses.join(','), '--namespace', 'shop'];
const BENCH = 'bench --warm-up 0 --concurrency 4 --timeout 60s'.split(' ');
const ENDLESS = [...BENCH, '--duration', '1h', '--rate', '50'];
const bench = (flags: string, env = {}) =>
  host.run(
    ['bench', ...withDefaults([...BENCH.slice(1), ...CONNECTION, '--duration', '0.1s'], flags.split(' '))],
    env,
  );

async function storedNames(): Promise<string[]> {
  const names: string[] = [];
  for (const list of [client.stacks(), client.maps(), client.queues()])
    for await (const { name } of list) names.push(name);
  return names;
}

/** Resolves when the benchmark has shown its first line of live progress. */
async function startEndless(flags = CONNECTION, env = {}): Promise<Running & { name: string }> {
  const running = start(process.execPath, [PROGRAM, ...ENDLESS, ...flags], {
    env: { ...process.env, ...env },
  });
  const [, name] = await until(
    () => `progress in: ${running.stderr()}`,
    () => /named (\S+)\.\n[^]*ops\/s/.exec(running.stderr()),
  );
  return { ...running, name: name! };
}

t.test('every workload runs with exactly the documented permissions, and removes its data', async (t) => {
  for (const workload of ['push-pop', 'put', 'get', 'jobs']) {
    const { code, stdout, stderr } = await bench(`-w ${workload} --connections 2 --prefix own/ --json`, {
      CORDWOOD_TOKEN: tokenOf('shop'),
    });
    t.strictSame([code, stderr], [0, ''], workload);
    const report = JSON.parse(stdout) as BenchReport;
    t.has(report, { workload, errors: { total: 0 }, verification: { result: 'passed' }, cleanedUp: true });
    t.ok(report.operations >= 4 && report.verification.verified >= 4);
    t.equal(
      report.histogram.reduce((sum, { count }) => sum + count, 0),
      report.operations,
    );
  }
  t.strictSame(await storedNames(), ['bench-other']);
});

t.test('a token that could not clean up writes nothing', async (t) => {
  for (const name of ['shop', 'pusher'])
    t.match(await bench('--quiet', { CORDWOOD_TOKEN: tokenOf(name) }), {
      code: 3,
      stderr: /UNAUTHORIZED[^]*push, pop and drop on stacks.*--prefix/,
    });
  t.strictSame(await storedNames(), ['bench-other']);
});

t.test('a full quota ends the run, and the data is removed', async (t) => {
  t.match(await bench('-w put --duration 1h --value-size 1000 --namespace small'), {
    code: 3,
    stderr: /MEMORY_FULL/,
    stdout: /stopped early[^]*passed[^]*removed bench-/,
  });
});

t.test('the report advises against a short run, and knows how many nodes share this host', async (t) => {
  t.match(await bench('--quiet'), { code: 0, stdout: /^Throughput [^]*^Short run /m });
  t.equal(await countLocalNodes(client), cluster.nodes.length);
});

t.test('contradictory options are rejected', async (t) => {
  for (const flags of ['--local', '--nodes 3', '--connections 5', '--value-size 4000000 --concurrency 17'])
    t.match(await bench(flags), { code: 2, stderr: flags.split(' ')[0] }, flags);
});

t.test('a closed pipe stops the run, and the data is removed', async (t) => {
  const { child, finished } = await startEndless();
  child.stdout!.destroy();
  child.stderr!.destroy();
  t.equal((await finished).code, 141);
  t.strictSame(await storedNames(), ['bench-other']);
});

t.test('a value that disappears fails the verification', async (t) => {
  const { child, finished, name } = await startEndless();
  await client.stack(name).pop();
  child.kill('SIGTERM');
  t.match(await finished, { code: 1, stdout: /FAILED: 1 acknowledged write lost/ });
  t.strictSame(await storedNames(), ['bench-other']);
});

t.test('a run survives the death of the leader, and Ctrl-C prints the report', async (t) => {
  const running = await startEndless();
  await (await cluster.leader()).kill();
  await until('a new leader', () => running.stderr().includes('is now the leader'));
  running.child.kill('SIGINT');
  t.match(await running.finished, {
    code: 130,
    stdout: /Longest gap .* ms .*\([1-9]\d* leader change[^]*none lost[^]*Latency histogram/,
  });
  t.strictSame(await storedNames(), ['bench-other']);
});

t.test('if the data cannot be removed, the command to remove it is printed', async (t) => {
  const { child, finished, name } = await startEndless();
  const nodes = cluster.live;
  for (const node of nodes) node.freeze();
  await until('a repeated Ctrl-C to end the process', () => !child.kill('SIGINT'));
  for (const node of nodes) node.thaw();
  t.match((await finished).stderr, ` drop ${name} ${CONNECTION.join(' ')}\n`);
});

t.test('--local leaves no process and no directory', async (t) => {
  const directory = testDir(t);
  const { child, finished } = await startEndless(['--local', '--nodes', '1'], { TMPDIR: directory });
  t.equal(readdirSync(directory).length, 1);
  child.kill('SIGTERM');
  const { code, stderr } = await finished;
  t.equal(code, 143);
  t.strictSame(readdirSync(directory), []);
  const addresses = [/ on (\S+),/.exec(stderr)![1]!];
  await t.rejects(Client.connect({ addresses, connectTimeoutMs: 200 }), { code: 'CONNECTION_LOST' });
});

t.test("the README's command runs with the conditions of the speed table's first row", async (t) => {
  const [, command] = /npx cordwood (bench --local [^`\n]+)/.exec(readDocument('README.md'))!;
  const brief = command!.replace(/--warm-up \d+s --duration \d+s/, '--warm-up 0 --duration 0.1s');
  const args = `${brief} --timeout 60s --json`.split(' ');
  const { code, stdout, stderr } = await run(args, { env: { TMPDIR: testDir(t) } });
  t.equal(code, 0, 'the command succeeds', { stderr });
  t.has(JSON.parse(stdout), {
    workload: 'push-pop',
    concurrency: 1000,
    connections: 1,
    valueBytes: 64,
    rate: null,
    errors: { total: 0 },
    verification: { result: 'passed' },
  });
});
