// @shares-process
// Hundreds of different commands need one lost page. They must not cost a rewind each.
import t from '../../support/tap.ts';
import { collection, defineMachine } from '../../../lib/index.ts';
import { codeOf, crashAndRot, DamagedCluster, keyOf, upTo } from '../support/damaged-cluster.ts';
import { rot } from '../support/rot.ts';

t.test('those in the log are refused together, and no others', async (t) => {
  const cluster = new DamagedCluster(3);
  const { client } = cluster;
  await cluster.one(client.counter('c').add(1));
  await cluster.saveAll();
  for (const node of cluster.nodes) rot(node, (_, { owner }) => owner === '"counter"');
  const calls = upTo(200).flatMap((n) => [client.counter(keyOf(n)).add(1), client.map('v').put(keyOf(n), 1)]);
  t.strictSame(
    await cluster.done(calls.map(codeOf), false),
    upTo(200).flatMap(() => ['DATA_LOST', 'ok']),
  );
  t.ok(cluster.count('rewinds') <= 9, `${cluster.count('rewinds')} rewinds`);
});

t.test('without a forecast, their operation is suspended, and others continue', async (t) => {
  const machine = () =>
    defineMachine({
      name: 'shop',
      collections: { lost: collection<number>(), whole: collection<number>() },
      commands: {
        doomed: ({ lost }, key: string) => void lost.set(key, 1),
        fine: ({ whole }, key: string) => void whole.set(key, 1),
      },
    });
  const cluster = new DamagedCluster(3, { machine });
  const shop = cluster.client.for(machine);
  await cluster.one(shop.send('doomed', 'first'));
  await cluster.saveAll();
  for (const node of cluster.nodes)
    t.equal(
      rot(node, ({ owner }) => owner === 0),
      1,
    );
  const calls = upTo(200).flatMap((n) => [shop.send('doomed', keyOf(n)), shop.send('fine', keyOf(n))]);
  t.strictSame(
    await cluster.done(calls.map(codeOf), false),
    upTo(200).flatMap(() => ['DATA_LOST', 'ok']),
  );
  await t.rejects(cluster.one(shop.send('doomed', 'new')), { code: 'BUSY', outcome: 'not_applied' });
  t.ok(cluster.count('rewinds') <= 24, `${cluster.count('rewinds')} rewinds`);
  await cluster.one(cluster.client.admin.discardLost());
  t.equal(await cluster.one(codeOf(shop.send('doomed', 'new'))), 'ok');
});

t.test('a lost page of running jobs costs only those, also when all others have ended', async (t) => {
  const cluster = new DamagedCluster(3);
  const [before, queue, after] = ['before', 'q', 'after'].map((name) => cluster.client.queue(name));
  await cluster.one(before!.push(0));
  await cluster.one(queue!.pushMany(upTo(100).map((n) => keyOf(n).padEnd(300))));
  const jobs = await cluster.one(queue!.takeMany(100, { leaseMs: 3_600_000 }));
  await cluster.saveAll();
  for (const node of cluster.nodes) {
    crashAndRot(node, Buffer.from(keyOf(50)));
    node.start();
  }
  const codes = await cluster.done(
    jobs.map((job) => codeOf(job.ack())),
    false,
  );
  const unreadable = await cluster.done(
    jobs.map(({ id }) => codeOf(queue!.job(id))),
    false,
  );
  t.strictSame(codes, unreadable);
  t.equal(codes.filter((code) => code !== 'ok').length, 11, 'the jobs of one page');
  for (const other of [before!, after!]) {
    await cluster.one(other.push(1));
    await cluster.one((await cluster.one(other.take()))!.ack());
  }
  t.equal((await cluster.lostInBackup())?.length, 1);
  await cluster.one(cluster.client.admin.discardLost());
  await cluster.healed();
});
