// @shares-process
// Until an upgrade is finalized, a passing fault leaves no snapshot or backup that 0.2.0 cannot read.
import t from '../../support/tap.ts';
import { LockTable } from '../../../lib/data/locks/state/lock-table.ts';
import { all, beforeFinalizing, DamagedCluster } from '../support/damaged-cluster.ts';

for (const kind of ['snapshot', 'backup'])
  t.test(`a ${kind} meets a page of locks that cannot be read once`, async (t) => {
    const cluster = new DamagedCluster(1, { features: beforeFinalizing });
    const acquire = (name: string): Promise<unknown> =>
      cluster.one(cluster.client.lock(name).acquire({ ttlMs: 3_600_000 }));
    await acquire('old');
    await cluster.saveAll();
    await acquire('new');
    await cluster.churn(3);
    await cluster.simulation.run(500);
    const { leader } = cluster;
    const { disk } = leader.storage;
    const { onCall } = disk;
    const { saveFresh } = LockTable.prototype;
    const formats: number[] = [];
    t.capture(LockTable.prototype, 'saveFresh', function (this: LockTable) {
      if (formats.length === 0)
        disk.onCall = () => {
          throw Object.assign(new Error('EIO'), { code: 'EIO' });
        };
      const fresh = saveFresh.call(this);
      disk.onCall = onCall;
      formats.push(fresh === null ? 1 : 2);
      return fresh;
    });
    if (kind === 'snapshot') await cluster.save(leader);
    else await cluster.one(all(await cluster.one(leader.raft!.backup())));
    t.strictSame([formats[0], formats.at(-1)], [2, 1]);
  });
