import { symlinkSync } from 'node:fs';
import path from 'node:path';
import { Client, RaftNode, type StateMachine, wrapMachine } from '../../lib/index.ts';
import { buildOutputAround } from '../../lib/node/start/build-output.ts';
import { loggerTo } from '../../lib/util/logger.ts';
import { BlobMachine } from '../machine/support/blob-machine.ts';
import t from '../support/tap.ts';
import { testDir } from '../support/test-dir.ts';
import { until } from '../support/until.ts';

t.test('build output is recognized by its name and position', async (t) => {
  const dir = testDir(t, { app: { 'package.json': '{}', dist: {} }, volume: {} });
  symlinkSync(path.join(dir, 'app/dist'), path.join(dir, 'link'));
  symlinkSync(path.join(dir, 'volume'), path.join(dir, 'app/dist/link'));
  const around = (name: string): string => path.basename(buildOutputAround(path.join(dir, name)) ?? '');
  t.strictSame(['.next/standalone/data', 'app/build/data', 'app/out', 'link'].map(around), [
    '.next',
    'build',
    'out',
    'dist',
  ]);
  for (const safe of ['app/data', 'build/data', 'app/distance', 'app/dist/link'])
    t.equal(around(safe), around('.'), safe);
});

t.test('a lone replica of three is told about voters: 1, which then works', async (t) => {
  const lines: string[] = [];
  const logger = loggerTo((_level, _fields, message) => void lines.push(message));
  const options = { autopilot: true, dataDir: testDir(t), logger } as const;
  const stop = new AbortController();
  const starting = RaftNode.start({ ...options, voters: 3, joinSignal: stop.signal });
  await until('the replica to wait', () => lines.length > 0);
  stop.abort();
  await t.rejects(starting, { code: 'ABORTED' });
  t.match(lines.at(-1), /With voters: 3, .* use voters: 1/);
  const node = await RaftNode.start({ ...options, voters: 1, joinSignal: AbortSignal.timeout(30_000) });
  t.teardown(() => node.close());
  await t.resolves(node.ready());
});

t.test('ready() that times out during replay reports the progress', async (t) => {
  let applyMs = 0;
  let applied = 0;
  const machine = (): StateMachine => {
    const inner: StateMachine = new BlobMachine();
    return wrapMachine(inner, {
      isStable: true,
      snapshot() {
        throw new Error('this test needs a log to replay');
      },
      apply(...args) {
        applied++;
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, applyMs);
        return inner.apply(...args);
      },
    });
  };
  const options = {
    autopilot: true,
    voters: 1,
    dataDir: testDir(t),
    machine,
    logger: loggerTo(() => undefined),
  } as const;
  const first = await RaftNode.start(options);
  const client = Client.local(first);
  for (let i = 0; i < 100; i++) await client.send(i);
  await first.close();
  [applyMs, applied] = [20, 0];
  const node = await RaftNode.start(options);
  t.teardown(() => node.close());
  await until('the replay to begin', () => applied > 0);
  await t.rejects(node.ready({ timeoutMs: 10 }), {
    code: 'TIMEOUT',
    message: /^(?!.*leader).*still replaying its log, and has applied \d+ of \d+/,
  });
  applyMs = 0;
  await t.resolves(node.ready());
});
