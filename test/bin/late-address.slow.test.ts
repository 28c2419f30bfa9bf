// The addresses are reserved for documentation. Nothing is sent there: a node only tries to listen on them.
import t from '../support/tap.ts';
import { freePorts } from '../support/free-ports.ts';
import { start } from '../support/run-program.ts';
import { until } from '../support/until.ts';
import { PROGRAM } from './support/run-command.ts';
import { testDir } from '../support/test-dir.ts';

const [peerPort, port] = (await freePorts(2)) as [number, number];

for (const [what, args, said] of [
  ['its peer address', `--id 1 --cluster 192.0.2.1:${peerPort}`, /WARN +waiting for the peer address/],
  [
    'the address that gives it a number',
    `--id auto --cluster 192.0.2.1:${peerPort}`,
    /WARN +waiting for the address/,
  ],
  [
    'its client address',
    `--id 1 --cluster 127.0.0.1:${peerPort} --host 192.0.2.1`,
    /WARN +waiting for the client address/,
  ],
] as const)
  t.test(`a node waits for ${what}, and can be stopped meanwhile`, async (t) => {
    const node = start(process.execPath, [
      PROGRAM,
      ...args.split(' '),
      '--trusted-network',
      '--port',
      String(port),
      '--data',
      testDir(t),
    ]);
    t.teardown(() => node.child.kill('SIGKILL'));
    await until(node.stderr, () => said.test(node.stderr()));
    t.match(node.stderr(), /^\d{4}-\d\d-\d\dT[\d:.]+Z /, 'lines have a date and a zone');
    node.child.kill('SIGTERM');
    t.equal((await node.finished).code, 0);
  });

t.test('--http-idle-ms is what HTTP clients are told', async (t) => {
  const args = `--id 1 --cluster 127.0.0.1:${peerPort} --port ${port} --http-idle-ms 620000`.split(' ');
  const node = start(process.execPath, [PROGRAM, ...args, '--data', testDir(t)]);
  t.teardown(() => node.child.kill('SIGKILL'));
  await until(node.stderr, () => node.stderr().includes('node is up'));
  const answer = await fetch(`http://127.0.0.1:${port}/healthz`);
  await answer.text();
  t.equal(answer.headers.get('keep-alive'), 'timeout=620');
  node.child.kill('SIGTERM');
  await node.finished;
});
