import type { ChildProcess } from 'node:child_process';
import { subscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { createServer } from 'node:net';
import { withTemporaryCluster } from '../../../bin/bench/temporary-cluster.ts';
import { freePorts } from '../../support/free-ports.ts';
import { modulePath } from '../../support/module-path.ts';
import t, { type Test } from '../../support/tap.ts';
import { testDir } from '../../support/test-dir.ts';

const directory = testDir(t);
process.env['TMPDIR'] = directory;
const children: ChildProcess[] = [];
subscribe('child_process', (message) => children.push((message as { process: ChildProcess }).process));
const work = (addresses: string[]): Promise<string[]> => Promise.resolve(addresses);

function assertCleanedUp(t: Test, processCount: number): void {
  t.strictSame(readdirSync(directory), []);
  t.strictSame(
    children.splice(0).map((child) => (child.exitCode ?? child.signalCode) !== null),
    Array<boolean>(processCount).fill(true),
    'all processes have exited',
  );
}

function fakeNode(mode: string) {
  Object.assign(process.env, { FAKE_NODE: '1', FAKE_MODE: mode });
  return {
    program: [process.execPath, modulePath('test/bin/support/fake-program.ts')],
    choosePorts: freePorts,
  };
}

t.test('the cluster starts on other ports if a client port or a peer port is taken', async (t) => {
  const attempts = [await freePorts(4), await freePorts(4), await freePorts(4)];
  for (const port of [attempts[0]![0], attempts[1]![3]]) {
    const server = createServer((socket) => socket.destroy()).listen(port, '127.0.0.1');
    t.teardown(() => server.close());
    await once(server, 'listening');
  }
  const expected = attempts[2]!.slice(0, 2).map((port) => `127.0.0.1:${port}`);
  const choosePorts = () => Promise.resolve(attempts.shift()!);
  t.strictSame(await withTemporaryCluster(2, work, { choosePorts }), expected);
  assertCleanedUp(t, 6);
});

t.test('any other startup failure is reported without a retry', async (t) => {
  await t.rejects(withTemporaryCluster(1, work, fakeNode('crash')), {
    message: /could not start, so the benchmark did not run: node 1: exited with status 9$/,
  });
  assertCleanedUp(t, 1);
});

for (const mode of ['late', 'mute']) {
  t.test(`a cluster without a leader ends with an error (${mode} node)`, async (t) => {
    await t.rejects(withTemporaryCluster(1, work, { ...fakeNode(mode), startTimeoutMs: 500 }), {
      code: 'NO_LEADER',
      outcome: 'not_applied',
      message: /did not elect a leader within 0.5 s, so the benchmark did not run/,
    });
    assertCleanedUp(t, 1);
  });
}

t.test('Ctrl-C ends the wait for a leader', async (t) => {
  const aborter = new AbortController();
  subscribe('child_process', () => setImmediate(() => aborter.abort()));
  const options = { ...fakeNode('late'), startTimeoutMs: 3_600_000, signal: aborter.signal };
  await t.rejects(withTemporaryCluster(1, work, options), { code: 'ABORTED' });
  assertCleanedUp(t, 1);
});
