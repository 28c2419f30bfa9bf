// @shares-process
import { writeFileSync } from 'node:fs';
import t, { type Test } from '../../../support/tap.ts';
import { Client, RaftNode } from '../../../../lib/index.ts';
import { startServer } from '../../../../lib/server.ts';
import { NodeWarnings } from '../../../../lib/node/8-api/status/node-warnings.ts';
import { type Finding, FindingCodes, info, problem, warning } from '../../../../lib/util/finding.ts';
import { type Logger, loggerTo, silent } from '../../../../lib/util/logger.ts';
import { freePorts } from '../../../support/free-ports.ts';
import { until } from '../../../support/until.ts';
import { testDir } from '../../../support/test-dir.ts';

/** Returns a function that returns the warnings since its last call. */
function listen(t: Test): () => string[] {
  const told: string[] = [];
  t.capture(process, 'emitWarning', (text: string, { code }: { code: string }) =>
    told.push(`${code} ${text}`),
  );
  return () => told.splice(0);
}

function withClock(logger?: Logger): { warnings: NodeWarnings; pass: (seconds: number) => void } {
  let [nowMs, due] = [0, (): void => undefined];
  const timer = (_: number, callback: () => void): (() => void) => {
    due = callback;
    return () => (due = () => undefined);
  };
  const pass = (seconds: number): void => {
    for (let i = 0; i < seconds / 5; i++) {
      nowMs += 5000;
      due();
    }
  };
  return { warnings: new NodeWarnings({ now: () => nowMs, timer }, logger), pass };
}

t.test('a start that waits says for what, once', async (t) => {
  const told = listen(t);
  const { warnings, pass } = withClock();
  warnings.logger.info({}, 'waiting for 2 more replicas');
  pass(5);
  t.strictSame(told(), []);
  pass(100);
  t.strictSame(told(), ['CORDWOOD_START_WAITS the node has not started yet: waiting for 2 more replicas']);
});

t.test('a finding is told once it has lasted, with the next step', async (t) => {
  const told = listen(t);
  const { warnings, pass } = withClock();
  let findings: Finding[] = [problem('leader', 'ELECTING', 'no leader'), warning('disk', 'DISK_LOW', 'low')];
  warnings.watch({ id: 1, closed: new Promise(() => undefined), findings: () => findings });
  t.strictSame(told(), [
    'CORDWOOD_DISK_LOW node 1: low. Free up space on the disk of node 1, or remove data.',
  ]);
  findings = [
    findings[1]!,
    info('leader', 'LEADS', 'leads'),
    warning('node', 'PROCESS_STALLS', 'stalls'),
    warning('peer', 'PEER_DOWN', 'down', { peer: 2 }),
  ];
  pass(60);
  t.strictSame(told(), []);
  pass(600);
  t.match(told().join('\n'), /^CORDWOOD_PEER_DOWN node 1: down\. Start node 2.*$/);
});

const UNANNOUNCED = [
  'CATCHING_UP',
  'CLOCK_WAS_SET',
  'INSTALLING',
  'MERGED_OLDER',
  'PAGES_UNVERIFIED',
  'PROCESS_STALLS',
  'QUEUE_PAUSED',
  'SATURATED',
];

for (const hasLogger of [false, true])
  t.test(
    `every code is announced when it begins and when it returns, ${hasLogger ? 'to the logger' : 'as a process warning'}`,
    async (t) => {
      const told = listen(t);
      for (const code of FindingCodes) {
        const logged: string[] = [];
        const logger = loggerTo((level, fields) => logged.push(`${level} ${(fields as Finding).code}`));
        const { warnings, pass } = withClock(hasLogger ? logger : undefined);
        const isOfWork = /^(QUEUE|SCHEDULE|RUNS)_/.test(code);
        let present: Finding[] = [];
        const findings = (onlyCheap: boolean) => (onlyCheap && isOfWork ? [] : present);
        warnings.watch({ id: 1, closed: new Promise(() => undefined), findings });
        const seen = [true, false, true].map((isPresent) => {
          present = isPresent ? [warning(isOfWork ? 'work' : 'node', code, 'wrong')] : [];
          pass(600);
          return [
            warnings.tracker.counts()[code] ?? 0,
            ...logged.splice(0),
            ...told().map((text) => text.split(' ')[0]),
          ];
        });
        // An ordinary deployment leaves an unused directory, so the metric that triggers alerts omits it.
        const count = code === 'DIRECTORY_UNUSED' ? 0 : 1;
        const announced = UNANNOUNCED.includes(code)
          ? [0]
          : [count, hasLogger ? `warn ${code}` : `CORDWOOD_${code}`];
        t.strictSame(seen, [announced, [0], announced], code);
      }
    },
  );

t.test('a flapping finding is rate-limited, and is announced again once it lasts', async (t) => {
  const told = listen(t);
  const { warnings, pass } = withClock();
  let findings: Finding[] = [];
  warnings.watch({ id: 1, closed: new Promise(() => undefined), findings: () => findings });
  for (let i = 0; i < 100; i++) {
    findings = i % 2 === 0 ? [warning('backup', 'BACKUP_FAILING', 'throttled')] : [];
    pass(5);
  }
  t.equal(told().length, 6);
  findings = [warning('backup', 'BACKUP_FAILING', 'access denied')];
  pass(7200);
  t.match(told(), [/access denied/]);
  findings = [problem('backup', 'BACKUP_FAILING', 'worse')];
  pass(5);
  t.match(told(), [/worse/]);
});

t.test(
  'a finding reaches the logger and the metrics of a server, and a worker reports another cluster',
  async (t) => {
    const told = listen(t);
    const logged: string[] = [];
    const logger = loggerTo((level, _, message) => logged.push(`${level} ${message}`));
    const directory = testDir(t);
    const start = (name: string) =>
      RaftNode.start({ autopilot: true, voters: 1, dataDir: `${directory}/${name}`, logger });
    const [old, restored] = [await start('old'), await start('restored')];
    const [port, silent] = await freePorts(2);
    let server = await startServer({ node: old, listen: { port: port! } });
    // One address of two does not show that the client's cluster is gone.
    const client = await Client.connect({ addresses: [server.address, `127.0.0.1:${silent!}`] });
    await client.counter('n').add();
    const working = client.queue('mail').work(() => undefined, { closeGraceMs: 0 });
    await server.close();
    await old.close();
    server = await startServer({ node: restored, listen: { port: port! } });
    restored.addFindings(() => [warning('backup', 'BACKUP_SHARED', 'another history')]);
    await until('the log line', () => logged.some((line) => /^warn .*another history.*restore/.test(line)));
    t.match(
      await (await fetch(`http://${server.address}/metrics`)).text(),
      'cordwood_findings{code="BACKUP_SHARED"} 1',
    );
    t.match(
      await until('the warning', () => told()[0]),
      /^CORDWOOD_CANNOT_RECONNECT .*another cluster.*restart/,
    );
    await client.close();
    await working;
    await server.close();
    await restored.close();
  },
);

t.test('a source of findings that throws fails only explain, and hides no other finding', async (t) => {
  const codes: unknown[] = [];
  const logger = loggerTo((_, fields) => codes.push((fields as Finding).code));
  const node = await RaftNode.start({ autopilot: true, voters: 1, dataDir: testDir(t), logger });
  const remove = node.addFindings(() => {
    throw new Error('the database is closed');
  });
  t.teardown(() => (remove(), node.close()));
  node.addFindings(() => [warning('backup', 'BACKUP_FAILING', 'denied')]);
  t.throws(() => node.explain(), /the database is closed/);
  await node.close();
  t.ok(codes.includes('BACKUP_FAILING'));
});

t.test('repeats of an error in the log are rate-limited', async (t) => {
  const told = listen(t);
  const { logger } = withClock().warnings;
  for (const entry of [1, 2]) logger.error({ file: 'vote' }, `entry ${entry} was repaired`);
  logger.warn({}, 'this leader hands over');
  logger.warn({ needsOperator: true, code: 'DISK_FULL' }, 'full');
  t.strictSame(told(), [
    'CORDWOOD_NODE_ERROR entry 1 was repaired: vote. Check the disk.',
    'CORDWOOD_DISK_FULL full. Free up space on the disk of this node now.',
  ]);
});

t.test('a program hears of damage unless it has a logger, also from a thread', async (t) => {
  const told = listen(t);
  const options = { autopilot: true, voters: 1, dataDir: testDir(t) } as const;
  await (await RaftNode.start(options)).close();
  t.strictSame(told(), []);
  const afterDamage = async (start: () => Promise<{ close(): Promise<void> }>): Promise<string> => {
    writeFileSync(`${options.dataDir}/1/identity`, '');
    await (await start()).close();
    return told().join('\n');
  };
  const repaired = /^CORDWOOD_NODE_ERROR .*repaired.*identity\. Check the disk\.$/;
  t.match(await afterDamage(() => RaftNode.start(options)), repaired);
  t.match(await afterDamage(() => RaftNode.start({ ...options, thread: true })), repaired);
  t.equal(await afterDamage(() => RaftNode.start({ ...options, logger: silent })), '');
});
