// A member that needs a snapshot may have the last copy of what is damaged in that snapshot.
import t from 'tap';
import { readSmallFile } from '../../lib/log/disk/disk.ts';
import type { SimNode } from '../../lib/testing/cluster/sim-node.ts';
import { DamagedCluster, keyOf } from './support/damaged-cluster.ts';
import { rot } from './support/rot.ts';

const rotValue = (node: SimNode, n: number): number =>
  rot(node, ({ key, span }) => span !== null && Buffer.from(key).includes(keyOf(n)));
const adviceOf = ({ raft }: SimNode): string | undefined =>
  raft!.explain().findings.find(({ code }) => code === 'LAST_COPY')?.message;

for (const isDamaged of [false, true])
  t.test(`its state is saved until a vacuum, with damage of its own: ${isDamaged}`, async (t) => {
    const cluster = await new DamagedCluster(3).withValues(20);
    const { client, leader, simulation } = cluster;
    const value = 'the last copy '.repeat(100);
    await cluster.one(client.map('v').put(keyOf(7), value));
    await simulation.run(500);
    await cluster.saveAll();
    const away = cluster.nodes[leader.id % 3]!;
    if (isDamaged) t.ok(rotValue(away, 3));
    away.crash(true);
    await cluster.one(client.push('s', 1));
    await cluster.one(client.admin.vacuum());
    for (const node of cluster.nodes) if (node !== away) t.ok(rotValue(node, 7));
    await t.rejects(cluster.one(client.map('v').get(keyOf(7))), { code: 'DATA_LOST' });

    away.start();
    await simulation.until(
      'the follower',
      () => away.raft?.state.appliedIndex === leader.core.lastIndex,
      30_000,
    );
    away.crash(true);
    away.start();
    await simulation.until(
      'its start',
      () => away.raft?.state.appliedIndex === leader.core.lastIndex,
      30_000,
    );
    const path = adviceOf(away)!.split(' ')[0]!;
    t.ok(Buffer.from(readSmallFile(away.storage.disk, path, 1 << 24)).includes(value));

    await cluster.one(client.admin.vacuum());
    t.ok(away.storage.disk.exists(path), 'it stays while the data is lost');
    await cluster.one(client.map('v').put(keyOf(7), value));
    await cluster.healed();
    await cluster.one(client.admin.vacuum());
    t.equal(adviceOf(away), undefined);
    t.notOk(away.storage.disk.exists(path));
  });
