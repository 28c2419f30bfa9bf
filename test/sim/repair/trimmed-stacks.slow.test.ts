// @shares-process
import t from '../../support/tap.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { CLUSTER_FEATURES, supportedFeatures } from '../../../lib/machine/features.ts';
import { asIfLarge, codeOf, crashAndRot, DamagedCluster, upTo } from '../support/damaged-cluster.ts';

const markOf = (n: number): string => `<this is the value ${n}>`;
const VALUES = upTo(300).map((n) => markOf(n).padEnd(995));

/** The values 8 and 9 are trimmed, but share a slab with 10 and 11. */
async function withTrimmedStack(): Promise<DamagedCluster> {
  const cluster = new DamagedCluster(3);
  await cluster.one(cluster.client.stack('s').pushMany(VALUES));
  await cluster.one(cluster.client.stack('s').trim(290));
  await cluster.simulation.run(500);
  await cluster.saveAll();
  return cluster;
}

for (const pushes of [0, 20])
  t.test(`the lowest slabs are repaired from peers, during ${pushes} bounded pushes`, async (t) => {
    asIfLarge(t);
    const cluster = await withTrimmedStack();
    const stack = cluster.client.stack('s');
    for (const node of cluster.nodes) crashAndRot(node, Buffer.from(markOf(node.id === 3 ? 14 : 11)));
    await cluster.done(upTo(pushes).map((n) => stack.push(n, { maxSize: 290, dropOldest: true })));
    for (const node of cluster.nodes) node.start();
    t.strictSame(await cluster.one(stack.range()), [...VALUES, ...upTo(pushes)].slice(-290).reverse());
    await cluster.healed();
  });

t.test('a lost slab fails only what needs it, and a trim above it ends the loss', async (t) => {
  const cluster = await withTrimmedStack();
  const stack = cluster.client.stack('s');
  for (const node of cluster.nodes) crashAndRot(node, Buffer.from(markOf(11)));
  for (const node of cluster.nodes) node.start();
  t.equal(await cluster.one(codeOf(stack.range())), 'DATA_LOST');
  t.equal(await cluster.one(codeOf(stack.push(1, { maxSize: 290, dropOldest: true }))), 'DATA_LOST');
  t.strictSame(await cluster.one(stack.range(250, 250)), [VALUES[49]]);
  t.match(await cluster.lostInBackup(), [/the bytes 0 to 2288 of the stack "s"/]);
  t.equal(await cluster.one(stack.trim(270)), 20);
  t.strictSame(await cluster.one(stack.range()), VALUES.slice(30).reverse());
  await cluster.healed();
});

t.test('after a restart, the saved index leads past a lost slab', async (t) => {
  const cluster = await withTrimmedStack();
  for (const node of cluster.nodes) crashAndRot(node, Buffer.from(markOf(290)));
  for (const node of cluster.nodes) node.start();
  t.strictSame(await cluster.one(cluster.client.stack('s').range(130, 130)), [VALUES[169]]);
});

t.test('a stack without a saved index is read and trimmed after an upgrade', async (t) => {
  let features: string[] | undefined = [...supportedFeatures(builtInMachine()), ...CLUSTER_FEATURES].map(
    (name) => name.replace(/^((transaction\.)?level):\d+$/, '$1:3'),
  );
  const cluster = new DamagedCluster(3, { features: () => features });
  const { client, nodes, simulation } = cluster;
  const stack = client.stack('s');
  const trim = () => client.transaction((tx) => tx.stack('s').trim(140));
  await cluster.one(stack.pushMany(VALUES));
  t.equal(await cluster.one(codeOf(stack.clear())), 'BAD_COMMAND');
  t.equal(await cluster.one(codeOf(trim())), 'BAD_COMMAND');
  await cluster.saveAll();
  features = undefined;
  for (const node of nodes) node.crash(false);
  for (const node of nodes) node.start();
  await simulation.run(3000);
  for (const index of [100, 280, 50, 170])
    t.strictSame(await cluster.one(stack.range(index, index)), [VALUES[299 - index]]);
  await cluster.one(trim());
  t.strictSame(await cluster.one(stack.range()), VALUES.slice(-140).reverse());
  await cluster.verify();
});
