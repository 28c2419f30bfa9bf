// @shares-process
import t from '../../support/tap.ts';
import { DamagedCluster, upTo } from '../support/damaged-cluster.ts';
import { pageFilesOf, valueOf } from '../support/paged-cluster.ts';

const ELECTION_TIMEOUT_MS = 2000;

for (const size of [2, 3])
  t.test(`${size} nodes do not wait for an election timeout when their leader rewinds`, async (t) => {
    const cluster = new DamagedCluster(size, {
      options: { snapshotLogBytes: 1 << 30, heartbeatMs: 100, electionTimeoutMs: ELECTION_TIMEOUT_MS },
    });
    const { client, nodes, simulation } = cluster;
    const values = upTo(40).map(valueOf);
    await cluster.one(client.stack('s').pushMany(values));
    await cluster.saveAll();
    // Each node loses another value, so none is fit to take over.
    for (const node of nodes) {
      const { storage } = node;
      storage.tainted = true;
      for (const path of pageFilesOf(node)) {
        const at = Buffer.from(storage.disk.content(path)).indexOf(valueOf(10 * node.id).subarray(0, 1000));
        if (at >= 0) for (const i of upTo(20)) storage.disk.corrupt(path, at + i, 0x55);
      }
    }
    const { term } = cluster.leader.core;
    const sinceMs = simulation.nowMs;
    const popped = (await cluster.one(client.stack('s').popMany(values.length))) as Buffer[];
    t.ok(Buffer.concat(popped).equals(Buffer.concat(values.toReversed())));
    const tookMs = simulation.nowMs - sinceMs;
    t.ok(tookMs < ELECTION_TIMEOUT_MS, `${tookMs} simulated ms`);
    await cluster.healed();
    t.ok(cluster.count('rewinds') >= size);
    t.ok(cluster.leader.core.term > term);
  });
