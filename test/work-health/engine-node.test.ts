// @shares-process
// The engine's node knows no queues: their parts bring the monitoring.
import t, { type Test } from '../support/tap.ts';
import { builtInMachine } from '../../lib/built-in/machine.ts';
import { Client } from '../../lib/built-in/client.ts';
import { StackMachine } from '../../lib/data/stacks/state/stack-machine.ts';
import { RaftNode, type StateMachine } from '../../lib/engine.ts';
import { freePorts } from '../support/free-ports.ts';
import { testDir } from '../support/test-dir.ts';

async function connect(test: Test, machine: StateMachine): Promise<Client> {
  const cluster = (await freePorts(1)).map((port) => `127.0.0.1:${port}`);
  const node = await RaftNode.start({ id: 1, cluster, dataDir: testDir(test), machine });
  test.teardown(() => node.close());
  await node.ready();
  const client = Client.local(node);
  test.teardown(() => client.close());
  return client;
}

t.test('with queues among its parts, it monitors them', async (t) => {
  const client = await connect(t, builtInMachine());
  await client.queue('mail').push('hello');
  t.match(await client.admin.work(), { total: 1, queues: [{ name: 'mail', jobs: { waiting: 1 } }] });
});

t.test('without, it answers that there are none', async (t) => {
  const client = await connect(t, new StackMachine());
  t.has(await client.admin.work(), { total: 0, troubled: 0, queues: [], partial: false, next: null });
});
