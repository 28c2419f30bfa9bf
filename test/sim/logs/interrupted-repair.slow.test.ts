// @shares-process
// Two nodes give up their damaged logs for that of the leader, which restarts before it has sent its own.
import t from '../../support/tap.ts';
import { SimulatedCluster, stacksOnly } from '../../support/cluster/simulated-cluster.ts';
import { entriesOnDisk, wipeEntry } from '../support/log-rot.ts';

const VALUES = 40;
const VALUE_BYTES = 60_000;

for (const [when, bytesPerMs] of [
  ['before its first entries have arrived', 10],
  ['in the middle of its log', 1000],
] as const)
  t.test(`the nodes elect the former leader if it restarts ${when}`, async (t) => {
    const options = { heartbeatMs: 100, electionTimeoutMs: 2000, snapshotLogBytes: 1 << 30 };
    const cluster = await SimulatedCluster.start({ seed: 1, machine: stacksOnly, options });
    const client = cluster.client({ timeoutMs: 30_000 });
    const values = Array.from({ length: VALUES }, (_, n) => String(n).padEnd(VALUE_BYTES, '.'));
    for (const value of values) await cluster.settle(client.stack('s').push(value));
    for (let n = 0; n < 5; n++) await cluster.settle(client.stack('small').push(n));
    await cluster.run(10);

    const leader = cluster.leader!;
    const { followers } = cluster;
    for (const [i, node] of followers.entries()) {
      // The power cut also loses the note of where the log ended.
      node.crash(false);
      node.storage.disk.crash(() => 0);
      const large = [...entriesOnDisk(node).values()].filter(({ bodyBytes }) => bodyBytes > VALUE_BYTES);
      wipeEntry(node, large[3 + 3 * i]!);
    }
    const ids = new Set(followers.map(({ id }) => id));
    cluster.network.faults.add({ bytesPerMs, affects: (from, to) => from === leader.id && ids.has(to) });
    for (const node of followers) node.start();
    await cluster.run(4000);
    t.ok(followers.every(({ core }) => core.quarantined));
    leader.crash(false);
    cluster.network.heal();
    await cluster.run(1000);
    leader.start();

    await cluster.until('the repair', () => followers.every(({ core }) => !core.quarantined), 60_000);
    for (const value of values.toReversed()) t.ok((await cluster.settle(client.stack('s').pop())) === value);
  });
