// @shares-process
// The only good copy of a page is on a node that is held up before the snapshots of the others.
import t from '../../support/tap.ts';
import { ReadAhead } from '../../../lib/bytes/paging/read-ahead.ts';
import { crashAndRot, DamagedCluster, keyOf, upTo, withoutRounds } from '../support/damaged-cluster.ts';
import { caughtUp } from '../support/left-behind.ts';
import { valueOf } from '../support/paged-cluster.ts';
import { isLeafOf, recordsOf, rot } from '../support/rot.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

withoutRounds(t);

for (const [widens, allCrash] of [
  [false, false],
  [true, false],
  [false, true],
  [true, true],
])
  t.test(
    `the page has inherited the range of a deleted neighbour: ${widens}, all crash: ${allCrash}`,
    async (t) => {
      const cluster = new DamagedCluster(3);
      const { client, nodes } = cluster;
      const map = client.map('v');
      await cluster.done(upTo(100).map((n) => map.put(keyOf(n), 'x'.repeat(300))));
      for (const n of upTo(40)) await cluster.one(client.stack('filler').push(valueOf(n)));
      await cluster.one(client.counter('c').add(1));
      await cluster.saveAll();
      const behind = nodes[cluster.leader.id % 3]!;
      const others = nodes.filter((node) => node !== behind);
      let secondLeaf = 0;
      rot(others[0]!, (place, { owner }) => {
        if (owner === '"map"' && isLeafOf(place, 0, ''))
          secondLeaf = upTo(100).find(
            (n) => keyOf(n) >= /key.*/.exec(Buffer.from(place.before!).toString())![0],
          )!;
        return false;
      });
      t.ok(secondLeaf > 0);
      const counters = recordsOf(behind, (_, { owner }) => owner === '"counter"');
      await cluster.one(client.counter('c').add(1));
      if (widens) for (const n of upTo(secondLeaf)) await cluster.one(map.delete(keyOf(n)));
      for (const node of others) await cluster.save(node);
      for (const node of others)
        t.ok(rot(node, (place, { owner }) => owner === '"map"' && isLeafOf(place, 0, '')));
      // What was read ahead would still be a good copy.
      for (const files of others.map(({ raft }) => raft![INTERNALS].state.pager.files!))
        Object.assign(files, { readAhead: new ReadAhead(files.device) });
      behind.crash(false);
      behind.storage.tainted = true;
      for (const [path, offset] of counters) behind.storage.disk.corrupt(path, offset + 20, 3);
      if (allCrash) for (const node of others) node.crash(false);
      for (const node of nodes) node.start();
      await cluster.simulation.until('a leader', () => cluster.simulation.leader !== undefined, 5000);
      await caughtUp(cluster, behind);

      // The old copy would restore the deleted keys.
      if (widens) await t.rejects(cluster.one(map.get(keyOf(0))), { code: 'DATA_LOST' });
      else {
        t.equal(await cluster.one(map.get(keyOf(0))), 'x'.repeat(300));
        await cluster.healed();
      }
    },
  );

t.test('it also supplies a part of a stack', async (t) => {
  const cluster = new DamagedCluster(2);
  const { client, nodes } = cluster;
  await cluster.one(client.stack('s').push(valueOf(1)));
  await cluster.one(client.stack('other').push(valueOf(2)));
  await cluster.saveAll();
  await cluster.one(client.stack('other').pop());
  const { leader } = cluster;
  await cluster.save(leader);
  for (const node of nodes) crashAndRot(node, valueOf(node === leader ? 1 : 2).subarray(0, 1000));
  t.ok(valueOf(1).equals((await cluster.done([client.stack('s').pop()]))[0] as Buffer));
  await cluster.healed();
});

for (const voters of [[1], [1, 2]])
  t.test(`only a learner's snapshot has an answered command, voters: ${voters.length}`, async (t) => {
    const cluster = new DamagedCluster(voters.length + 1);
    const { client, nodes } = cluster;
    const learner = nodes.at(-1)!;
    await cluster.one(client.admin.set({ voters, learners: [learner.id] }));
    await cluster.one(client.stack('s').pushMany(upTo(4).map(valueOf)));
    await cluster.saveAll();
    await cluster.one(client.stack('s').pop());
    await cluster.save(learner);
    for (const node of nodes.slice(0, -1)) crashAndRot(node, valueOf(3).subarray(0, 1000));
    t.ok(valueOf(2).equals((await cluster.done([client.stack('s').pop()]))[0] as Buffer));
    t.equal(await cluster.one(client.stack('s').size()), 2);
    await cluster.healed();
  });
