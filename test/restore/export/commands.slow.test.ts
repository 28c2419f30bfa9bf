import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { newToken } from '../../../lib/server/access/identities.ts';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import { PROGRAM, start } from '../../support/run-program.ts';
import { until } from '../../support/until.ts';
import { CommandHost, type CommandResult, run } from '../../bin/support/run-command.ts';

const USERS = {
  confined: { namespace: 'confined' },
  // An import by this user stops at its first map key.
  limited: { only: [{ role: 'read-only' }, { kind: 'stacks' }, { kind: 'counters' }] },
  // An import by this user stops at its first stack value.
  stackless: { only: [{ role: 'read-only' }, { kind: 'maps' }, { kind: 'queues' }, { kind: 'counters' }] },
};
const cluster = await TestCluster.start(t, {
  nodes: 1,
  argsOf: (_, dir) => ['--auth', path.join(dir, 'auth.json'), '--backup-to', path.join(dir, 'continuous')],
  prepare(dir) {
    const users = Object.entries(USERS).map(([user, entry]) => {
      const { digest, token } = newToken(user);
      writeFileSync(path.join(dir, user), token);
      return [user, { ...entry, rights: ['read', 'write'], tokens: [digest] }] as const;
    });
    const anonymous = { rights: ['read', 'write', 'backup', 'admin', 'metrics'] };
    writeFileSync(
      path.join(dir, 'auth.json'),
      JSON.stringify({ anonymous, users: Object.fromEntries(users) }),
    );
  },
});
const host = new CommandHost();
t.teardown(() => host.close());
const env = { CORDWOOD_ADDR: cluster.addresses[0]! };
const inDir = (name: string): string => path.join(cluster.dir, name);
const cli = (...args: string[]): Promise<CommandResult> => host.run(args, env);
type Lines = Record<string, unknown>[];

function load(lines: Lines, ...args: string[]): Promise<CommandResult> {
  writeFileSync(inDir('in'), lines.map((line) => JSON.stringify(line)).join('\n'));
  return cli('import', inDir('in'), ...args);
}

/** Resolves to the data lines of one namespace, without that field. */
async function dump(namespace: string, ...args: string[]): Promise<Lines> {
  const { code, stderr } = await cli('export', inDir('out'), '--force', '--namespace', namespace, ...args);
  if (code !== 0) throw new Error(stderr);
  const lines = readFileSync(inDir('out'), 'utf8').trim().split('\n').slice(1, -1);
  return lines.map((line) => JSON.parse(line.replace(`"namespace":"${namespace}",`, '')) as Lines[0]);
}

const SIMPLE: Lines = [
  { type: 'stack', name: 'empty', empty: true },
  { type: 'stack', name: 's', value: null },
  { type: 'map', name: 'm', key: 'k', value: { $bin: 'AP8=' } },
  { type: 'counter', name: 'c', value: 0 },
];

t.test('names that exist are refused, even without data, and --as chooses others', async (t) => {
  const expired = { type: 'map', name: 'm', key: 'old', value: 1, expiresAt: '2020-01-01T00:00Z' };
  t.match(await load([...SIMPLE, expired], '--namespace', 'a'), {
    code: 0,
    stdout: /imported 4 lines.*\nskipped 1 line/,
  });
  for (const line of SIMPLE)
    t.match(await load([{ type: 'stack', name: 'new', value: 1 }, line], '--namespace', 'a'), {
      code: 1,
      stderr: /already exists.*--as/,
    });
  const counters = Array.from({ length: 600 }, (_, i) => ({
    type: 'counter',
    name: `c${i || ''}`,
    value: 1,
  }));
  t.match(await load(counters, '--namespace', 'a'), {
    code: 1,
    stderr: /CONFLICT the counter "c" in the namespace a already/,
  });
  t.strictSame(await dump('a'), SIMPLE);
  const again = (...args: string[]): Promise<CommandResult> => cli('import', inDir('out'), ...args);
  t.match(await again('--as', 'x'), { code: 2, stderr: /line 3: --as needs a single name/ });
  t.match(await again('--namespace', 'b'), { code: 1, stderr: /--namespace a --as b/ });
  t.match(await again('--map', 'typo'), { code: 1, stderr: /no map typo/ });
  t.match(await again('--namespace', 'a', '--as', 'b'), { code: 0 });
  t.match(await again('--map', 'm', '--as', 'n'), { code: 0 });
  t.strictSame(await dump('b'), SIMPLE);
  t.strictSame(await dump('a', '--map', 'n', '--map', 'm'), [{ ...SIMPLE[2], name: 'n' }, SIMPLE[2]]);
  t.match(await cli('export', inDir('none'), '--map', 'typo'), { code: 1 });
  t.notOk(existsSync(inDir('none')));
  t.match(await cli('export', inDir('out')), { code: 2, stderr: /--force/ });
});

t.test('a backup gives the same export', async (t) => {
  await cli('backup', inDir('backup'));
  t.strictSame(await dump('b', '--from', inDir('backup')), SIMPLE);
  for (const backup of ['backup', 'continuous'])
    t.match(await cli('import', inDir(backup)), { code: 2, stderr: /cordwood restore.*export --from/ });
  const shipped = await until('the backup to have the data', async () => {
    const lines = await dump('b', '--from', inDir('continuous')).catch(() => []);
    return lines.length === SIMPLE.length && lines;
  });
  t.strictSame(shipped, SIMPLE);
});

t.test('a queue keeps its settings, groups, schedules and job options, and is paused', async (t) => {
  const [past, future] = ['2024-01-01T00:00:00.000Z', '2100-01-01T00:00:00.000Z'];
  const options = {
    group: 'g',
    priority: -2,
    maxTries: 7,
    maxRuns: 9,
    backoffMs: 0,
    maxBackoffMs: 5,
    jitterPercent: 3,
    timeLimitMs: 8,
    keepResultMs: 6,
  };
  const lines = [
    { type: 'group', group: 'g', maxTaken: 2, paused: true },
    {
      type: 'schedule',
      schedule: 'a',
      everyMs: 864e5,
      nextAt: new Date(Date.now() + 36e5).toISOString(),
      maxIdleMs: 9e8,
      value: 1,
    },
    { type: 'schedule', schedule: 'b', cron: '0 0 29 2 *', tz: 'Europe/Berlin', value: 2 },
    {
      type: 'job',
      id: 9,
      value: 1,
      key: 'k',
      tries: 3,
      failed: true,
      failedAt: past,
      reason: 'no',
      reported: true,
    },
    {
      type: 'job',
      id: 10,
      value: 1,
      key: 'd',
      tries: 1,
      failed: true,
      failedAt: past,
      reason: 'no',
      superseded: true,
    },
    { type: 'job', id: 3, value: 2, runAt: future, tries: 1, freeRuns: 2, reason: 'once', ...options },
    {
      type: 'job',
      id: 5,
      value: 3,
      key: 'k',
      dueAt: past,
      traceparent: `00-${'1'.repeat(32)}-${'2'.repeat(16)}-01`,
    },
    { type: 'job', id: 4, value: 4, key: 'k', waitsForKey: true },
  ].map((line) => ({ ...line, name: 'q' }));
  const settings = { type: 'queue', name: 'q', maxJobs: 1, leaseMs: 123_456 };
  t.match(await load([settings, ...lines], '--namespace', 'q'), {
    code: 0,
    stdout: /cordwood queue resume q --namespace q\n/,
  });
  const [queue, ...others] = await dump('q');
  t.match(queue, { ...settings, paused: true });
  t.strictSame(others, lines);
  t.match(await cli('queue', 'take', 'q', '--namespace', 'q'), { code: 1 });
  await cli('queue', 'resume', 'q', '--namespace', 'q');
  t.match(await cli('queue', 'take', 'q', '--namespace', 'q'), { stdout: /^5\t/ });
  t.match((await dump('q')).at(-2), { id: 5, freeRuns: 1 }, 'a running job is exported');
});

t.test('a bad line is reported with its number, and nothing is written', async (t) => {
  const job = { type: 'job', name: 'q', value: 1, key: 'k' };
  for (const [line, message] of [
    [SIMPLE[2]!, 'line 3 has the same'],
    [SIMPLE[3]!, 'line 4 has the same'],
    [job, 'line 5 has the same'],
    [{ ...job, failed: true }, 'line 5 has the same'],
    [{ ...job, prio: 1 }, 'no field "prio"'],
    [{ ...job, priority: 1001 }, 'from -1000 to 1000'],
    [{ ...job, runAt: 1_900_000_000 }, 'with its zone'],
    [{ ...job, value: 'x'.repeat(4 << 20) }, 'exceeds the limit'],
    [{ type: 'stack', name: 's' }, 'either "value"'],
    [{ type: 'map', name: 'm', value: 1 }, '"key" is missing'],
    [{ type: 'counter', name: 'd', value: '1' }, 'whole number'],
    [{ type: 'schedule', name: 'q', schedule: 's', cron: '0 0 31 2 *', value: 1 }, 'no such day'],
    [{ type: 'header', version: 2 }, 'only version 1'],
  ] as const)
    t.match(await load([...SIMPLE, job, line], '--namespace', 'bad'), {
      code: 2,
      stderr: new RegExp(`line 6: .*${message}`),
    });
  t.notMatch((await cli('namespace', 'list')).stdout, 'bad');
});

t.test('the largest value that passes the check is imported', async (t) => {
  const lines = [{ type: 'stack', name: 's', value: 'x'.repeat((4 << 20) - 256 - 9) }];
  const namespace = 'n'.repeat(64);
  t.match(await load(lines, '--namespace', namespace), { code: 0 });
  t.ok((await dump(namespace))[0]!['value'] === lines[0]!.value);
  await cli('namespace', 'drop', namespace);
});

t.test('a stack whose values exceed one response is exported whole', async (t) => {
  const lines = Array.from({ length: 2500 }, (_, i) => ({
    type: 'stack',
    name: 's',
    value: `${i}`.padEnd(2000),
  }));
  t.match(await load(lines, '--namespace', 'large'), { code: 0 });
  const exported = await dump('large');
  t.equal(exported.length, lines.length);
  t.ok(exported.every(({ value }, i) => value === lines[i]!.value));
  await cli('namespace', 'drop', 'large');
});

t.test('a repeat notices what other clients have done since the interruption', async (t) => {
  // The empty stack separates the transactions, so the map is claimed before the import stops.
  const lines = [
    SIMPLE[1]!,
    { ...SIMPLE[2], key: 'old', expiresAt: '2020-01-01T00:00Z' },
    SIMPLE[0]!,
    SIMPLE[2]!,
  ];
  t.match(await load(lines, '--token-file', inDir('limited')), {
    code: 4,
    stderr: /run the same command again/,
  });
  await cli('rename', 's', 'away');
  t.match(await load(lines), { code: 1, stderr: /"s" has been deleted.*counter delete/ });
  await cli('rename', 'away', 's');
  t.match(await load(lines.slice(0, 1)), { code: 1, stderr: /already exists.*unfinished import/ });
  await cli('pop', 's');
  t.match(await load(lines), { code: 1, stderr: /"s" has 0 values instead of 1.*counter delete/ });
  await cli('push', 's', 'null', '--json-value');
  await cli('push', 's', 'newer');
  t.match(await load(lines), { code: 1, stderr: /"s" has 2 values instead of 1/ });
  await cli('pop', 's');
  await cli('map', 'put', 'm', 'k', 'newer');
  t.match(await load(lines), { code: 4, stderr: /line 4: another client/ });
  t.equal((await cli('map', 'get', 'm', 'k')).stdout, 'newer\n');
  await cli('map', 'delete', 'm', 'k');
  t.match(await load(lines), { code: 0 });
  t.strictSame(await dump('default'), SIMPLE.slice(0, 3));
  t.equal((await cli('counter', 'list')).stdout, '');
});

t.test('a repeat counts the entries of maps and the jobs of queues', async (t) => {
  const inHours = (hours: number): string => new Date(Date.now() + hours * 36e5).toISOString();
  const job = { type: 'job', name: 'jobs', value: 1 };
  const lines = [
    ...[-1, 1, 2].map((n) => ({ type: 'map', name: 'ttl', key: `k${n}`, value: n, expiresAt: inHours(n) })),
    job,
    job,
    // This line ends a transaction.
    { type: 'group', name: 'jobs', group: 'g', paused: true },
    { type: 'stack', name: 'last', value: 1 },
    // Jobs in all states are counted, and a schedule may add more.
    ...[{ group: 'g' }, { key: 'k', failed: true }, { key: 'k', waitsForKey: true }].flatMap((options) =>
      Array.from({ length: 3 }, () => ({ ...job, ...options })),
    ),
    { type: 'schedule', name: 'timed', schedule: 's', everyMs: 864e5, nextAt: inHours(-1), value: 1 },
  ];
  t.match(await load(lines, '--token-file', inDir('stackless')), { code: 4 });
  await cli('map', 'delete', 'ttl', 'k1');
  t.match(await load(lines), { code: 1, stderr: /"ttl" has 1 value instead of 2/ });
  await cli('map', 'put', 'ttl', 'k1', '1');
  await cli('queue', 'drop', 'jobs');
  await cli('queue', 'push', 'jobs', '1');
  t.match(await load(lines), { code: 1, stderr: /"jobs" has 1 job instead of 2/ });
  await cli('queue', 'push', 'jobs', '1');
  t.match(await load(lines), { code: 0, stderr: /interrupted\n$/ });
});

t.test('an import counts its data again before it reports success', async (t) => {
  const lines = [
    { type: 'job', name: 'keyed', value: 1 },
    { type: 'group', name: 'keyed', group: 'g', paused: true },
    { type: 'stack', name: 'stop', value: 1 },
    { type: 'job', name: 'keyed', value: 2, key: 'k' },
  ];
  t.match(await load(lines, '--token-file', inDir('stackless')), { code: 4 });
  // The queue has the expected size, but will drop the last job.
  await cli('queue', 'drop', 'keyed');
  await cli('queue', 'push', 'keyed', '3', '--unique', 'k');
  t.match(await load(lines), { code: 4, stderr: /1 job instead of 2.*All lines were written/ });
});

t.test('Ctrl-C says how to complete the import', { skip: process.platform === 'win32' }, async (t) => {
  // Each empty stack costs the importer two round trips, which leaves time for the signal.
  const lines = Array.from({ length: 10_000 }, (_, i) => JSON.stringify({ ...SIMPLE[0], name: `e${i}` }));
  writeFileSync(inDir('live'), lines.join('\n'));
  const args = ['import', inDir('live'), '--namespace', 'live', '--addr', env.CORDWOOD_ADDR];
  const importer = start(process.execPath, [PROGRAM, ...args]);
  await until('the first stack', async () => (await cli('size', 'e0', '--namespace', 'live')).code === 0);
  importer.child.kill('SIGINT');
  t.match(await importer.finished, { stderr: /interrupted.*run the same command again/ });
});

t.test('a confined token imports only into its namespace, and cannot export', async (t) => {
  const token = ['--token-file', inDir('confined')];
  for (const namespace of ['default', 'other'])
    t.match(await load([{ ...SIMPLE[3], namespace }], ...token), { code: 3 });
  t.match(await load(SIMPLE, ...token), { code: 0 });
  t.strictSame(await dump('confined'), SIMPLE);
  t.match(await cli('export', ...token), { code: 3, stdout: /^$/, stderr: /backup/ });
});

t.test('a confined token advances the IDs of its own namespace only', async (t) => {
  const header = {
    type: 'header',
    version: 1,
    revision: 1,
    lastJobId: 7000,
    jobNamespaces: ['confined', 'q'],
  };
  t.match(await load([header, { type: 'end' }], '--token-file', inDir('confined')), {
    code: 0,
    stderr: /may not advance them in the namespace q:/,
  });
  const push = async (namespace: string): Promise<number> =>
    Number((await cli('queue', 'push', 'next', '1', '--namespace', namespace)).stdout);
  t.equal(await push('confined'), 7001);
  t.ok((await push('q')) < 7000);
});

t.test('an export names what it leaves out, and keeps stdout clean', async (t) => {
  t.match(await cli('workflow', 'start', 'order', '1'), { code: 0 });
  const { stderr, stdout } = await run(['export'], { env });
  t.match(stderr, /not exported: the map "workflow:order"[^]*CRDTs/);
  t.notMatch(stdout, 'workflow:');
  t.match(await run(['import', '-', '--namespace', 'b', '--as', 'piped'], { env, input: stdout }), {
    code: 0,
  });
  t.strictSame(await dump('piped'), SIMPLE);
});

t.test('--bytes-value stores stdin unchanged, and --json-value warns of $bin', async (t) => {
  const input = Buffer.from('\ufeffa\r\n', 'utf16le');
  await run(['push', 'v', '-', '--bytes-value'], { env, input });
  t.match(await cli('push', 'v', '[{"$bin":"AA=="}]', '--json-value'), {
    code: 0,
    stderr: /warning: .*--bytes-value/,
  });
  t.match(await cli('push', 'v', '"$bin"', '--json-value'), { code: 0, stderr: /^$/ });
  t.match(await cli('push', 'v', '1', '--json-value', '--bytes-value'), { code: 2 });
  t.strictSame(
    (await dump('default', '--stack', 'v')).map(({ value }) => value),
    [{ $bin: input.toString('base64') }, [{ $map: [['$bin', 'AA==']] }], '$bin'],
  );
});
