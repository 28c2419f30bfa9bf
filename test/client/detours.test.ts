// @shares-process
import t from '../support/tap.ts';
import { Client } from '../../lib/client.ts';
import { FakeCluster } from './support/fake-cluster.ts';

t.test('a client does not switch back and forth between nodes that disagree on the leader', async (t) => {
  const cluster = await FakeCluster.start(2);
  t.teardown(() => cluster.close());
  let connections = 0;
  for (const node of cluster.nodes) {
    node.onPreamble = (link) => {
      connections++;
      cluster.leaderId = 3 - node.id;
      link.sendRaw(node.welcome());
    };
  }
  await using client = await Client.connect({ addresses: [cluster.node(1).address] });
  for (let i = 0; i < 200; i++) await client.stack('a').push(i);
  t.ok(connections <= 10, `${connections} connections`);
});

t.test('a client that is served elsewhere does not return to a leader that never answers', async (t) => {
  const cluster = await FakeCluster.start(2);
  t.teardown(() => cluster.close());
  cluster.node(1).onFrame = () => {};
  await using client = await Client.connect({ addresses: cluster.addresses, stallMs: 100 });
  let changes = 0;
  client.on('connect', () => changes++);
  for (let i = 0; i < 200; i++) t.equal(await client.stack('a').push(i), i + 1);
  t.ok(changes <= 20, `went over ${changes} times`);
});
