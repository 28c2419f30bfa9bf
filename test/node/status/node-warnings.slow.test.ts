// @shares-process
import { writeFileSync } from 'node:fs';
import t, { type Test } from '../../support/tap.ts';
import { RaftNode } from '../../../lib/index.ts';
import { NodeWarnings } from '../../../lib/node/status/node-warnings.ts';
import { type Finding, info, problem, warning } from '../../../lib/util/finding.ts';
import { silent } from '../../../lib/util/logger.ts';
import { testDir } from '../../support/test-dir.ts';

/** Returns a function that returns the warnings since its last call. */
function listen(t: Test): () => string[] {
  const told: string[] = [];
  t.capture(process, 'emitWarning', (text: string, { code }: { code: string }) =>
    told.push(`${code} ${text}`),
  );
  return () => told.splice(0);
}

function withClock(): { warnings: NodeWarnings; pass: (seconds: number) => void } {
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
  return { warnings: new NodeWarnings({ now: () => nowMs, timer }), pass };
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

t.test('each kind of error in the log is told once', async (t) => {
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
