// @shares-process
import t from '../../support/tap.ts';
import { asIfLarge, codeOf, crashAndRot, DamagedCluster, upTo } from '../support/damaged-cluster.ts';

const markOf = (n: number): string => `<this is the value ${n}>`;
const VALUES = upTo(300).map((n) => markOf(n).padEnd(995));

/** The values 8 and 9 are trimmed, but share a slab with 10 and 11. */
async function withTrimmedStack(): Promise<DamagedCluster> {
  const cluster = new DamagedCluster(3);
  await cluster.one(cluster.client.pushMany('s', VALUES));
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
