// @shares-process
import t from '../../support/tap.ts';
import { DamagedCluster, keyOf, upTo } from '../support/damaged-cluster.ts';
import { rotInnerPages } from '../support/rot.ts';

for (const nodes of [1, 3])
  t.test(`inner pages that rot on all of ${nodes} nodes cost nothing, time and again`, async (t) => {
    const cluster = new DamagedCluster(nodes);
    const map = cluster.client.map<number>('v');
    const keys = upTo(70).map((n) => keyOf(n).padStart(500, '-'));
    await cluster.done(keys.map((key, n) => map.put(key, n)));
    for (const round of upTo(2)) {
      await cluster.saveAll();
      for (const node of cluster.nodes) {
        t.ok(rotInnerPages(node) >= 3);
        node.crash(true);
        node.start();
      }
      await cluster.one(map.put(keys[round]!, round));
      t.strictSame((await cluster.lostInBackup()) ?? [], []);
      t.strictSame(await cluster.one(Promise.all(keys.map((key) => map.get(key)))), upTo(70));
      await cluster.healed();
      const { repairedPages, rewinds } = cluster.leader.raft!.metrics().integrity!;
      t.ok(repairedPages >= 3 && rewinds === 0);
    }
  });
