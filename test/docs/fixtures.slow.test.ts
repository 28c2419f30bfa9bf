import t from '../support/tap.ts';
import { Client } from '../../lib/index.ts';
import { NodeCluster } from '../support/cluster/node-cluster.ts';
import { SimulatedCluster } from '../support/cluster/simulated-cluster.ts';
import { TestCluster } from '../support/cluster/test-cluster.ts';
import { readDocument, section } from './support/fences.ts';

t.test('a value survives a power failure of the leader', async (t) => {
  const cluster = await SimulatedCluster.start();
  const stack = cluster.client().stack('logs');
  await cluster.settle(stack.push('oak')); // Virtual time passes only inside the fixture's methods.
  cluster.leader!.crash(true);
  t.equal(await cluster.settle(stack.pop()), 'oak');
});

t.test('a value reaches another node over TCP', async (t) => {
  const cluster = await NodeCluster.start(t, 3);
  await cluster.settled();
  await using writer = Client.local(cluster.node(1));
  await using reader = Client.local(cluster.node(2));
  await writer.stack('logs').push('oak');
  t.equal(await reader.stack('logs').top(), 'oak');
});

t.test('a value survives kill -9 of the leader', async (t) => {
  const cluster = await TestCluster.start(t);
  const stack = (await cluster.client()).stack('logs');
  await stack.push('oak');
  await (await cluster.leader()).kill();
  t.equal(await stack.pop(), 'oak');
});

t.test('the guide to testing shows the tests above', async (t) => {
  const source = readDocument('test/docs/fixtures.slow.test.ts');
  const [example] = section('docs/internals/testing.md', 'Add a test').blocks;
  const tests = source.slice(0, source.indexOf("\n\nt.test('the guide"));
  t.equal(example?.code, tests.replace(/^.*\/fences\.ts';\n/m, ''));
});
