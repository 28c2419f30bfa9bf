import { readFileSync } from 'node:fs';
import t from '../../support/tap.ts';
import { TestCluster } from '../../support/cluster/test-cluster.ts';

t.test('a warm-up runs before the node listens, and leaves nothing in its data', async (t) => {
  const cluster = await TestCluster.start(t, { nodes: 1 });
  const node = cluster.node(1);
  await (await cluster.client()).map('scratch').put('key-1', 'mine');
  await node.kill();
  node.start(['--warm-up']);
  await cluster.leader();

  const log = readFileSync(node.logFile, 'utf8');
  t.match(log, /warming up[^]*warmed up +commands=[1-9][^]*listening for the other nodes/);
  t.notMatch(log, /warm-up failed/);
  const client = await cluster.client();
  t.equal(await client.map('scratch').get('key-1'), 'mine');
  t.equal(await client.map('scratch').get('key-2'), undefined);
  t.notMatch(await (await fetch(`${node.url}/metrics`)).text(), /queue="scratch"/);
  t.match(await node.signal('SIGTERM'), { code: 0 });
});

t.test('a node with little memory starts without it, and says so', async (t) => {
  const cluster = await TestCluster.start(t, { nodes: 1, args: ['--warm-up', '--max-memory-mb=256'] });
  await cluster.leader();
  t.match(cluster.node(1).logTail(), /--warm-up needs a memory limit of at least 512 MiB/);
});
