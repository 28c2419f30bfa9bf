// `error.transient` on each path by which an error reaches a program.
import t, { type Test } from '../support/tap.ts';
import { Client, RaftNode } from '../../lib/index.ts';
import { TestCluster } from '../support/cluster/test-cluster.ts';
import { freePorts } from '../support/free-ports.ts';
import { testDir } from '../support/test-dir.ts';
import { PATIENCE_MS } from '../support/until.ts';

async function fails(t: Test, call: Promise<unknown>, code: RegExp, transient: boolean): Promise<void> {
  const error = (await call.catch((error: unknown) => error)) as Record<string, unknown>;
  t.match(error['code'], code);
  t.equal(error['transient'], transient, String(error['message']));
}

async function checkRefusals(t: Test, client: Client): Promise<void> {
  const queue = client.queue('full');
  await queue.set({ maxJobs: 1 });
  await queue.push(1);
  await fails(t, queue.push(2), /LIMIT/, true);
  await fails(t, queue.pushMany([2]), /LIMIT/, true);
  await fails(t, queue.pushMany([2, 3]), /LIMIT/, false);
  const inTransaction = client.transaction((tx) => tx.queue('full').push(2));
  await fails(t, inTransaction, /LIMIT/, true);
  await client.stack('bounded').push(1);
  await fails(t, client.stack('bounded').push(2, { maxSize: 1 }), /LIMIT/, false);
  await fails(t, client.stack('missing').pop(), /NOT_FOUND/, false);
}

const OUTAGE = /TIMEOUT|NO_LEADER|CONNECTION_LOST/;

t.test('a network client', async (t) => {
  const cluster = await TestCluster.start(t, { nodes: 1 });
  const client = await cluster.client();
  await checkRefusals(t, client);
  await cluster.nodes[0]!.kill();
  await fails(t, client.stack('a').push(1, { timeoutMs: 200 }), OUTAGE, true);
});

for (const thread of [false, true]) {
  const start = async (t: Test, voters: number): Promise<RaftNode> => {
    const cluster = (await freePorts(voters)).map((port) => `127.0.0.1:${port}`);
    const node = await RaftNode.start({ id: 1, cluster, dataDir: testDir(t), thread });
    t.teardown(() => node.close());
    return node;
  };

  t.test(`a local client, with thread: ${thread}`, async (t) => {
    const node = await start(t, 1);
    const client = Client.local(node, { timeoutMs: PATIENCE_MS });
    await checkRefusals(t, client);
    await node.close();
    await fails(t, client.stack('a').push(1), /CLOSED/, false);
  });

  t.test(`a node without a quorum, with thread: ${thread}`, async (t) => {
    const node = await start(t, 3);
    await fails(t, node.ready({ timeoutMs: 200 }), OUTAGE, true);
    await fails(t, Client.local(node).stack('a').push(1, { timeoutMs: 200 }), OUTAGE, true);
    await fails(t, node.ready({ signal: AbortSignal.abort() }), /ABORTED/, false);
  });
}
