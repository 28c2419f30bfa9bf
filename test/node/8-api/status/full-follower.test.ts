// @shares-process
import t from '../../../support/tap.ts';
import { adviceFor } from '../../../../lib/node/8-api/status/finding-advice.ts';
import type { Finding } from '../../../../lib/util/finding.ts';
import { SimulatedCluster, stacksOnly } from '../../../support/cluster/simulated-cluster.ts';

const MIN_FREE_BYTES = 4 << 20;

t.test('the leader names the disk of a follower that refuses entries', async (t) => {
  const simulation = await SimulatedCluster.start({
    machine: stacksOnly,
    options: { electionTimeoutMs: 200, minFreeBytes: MIN_FREE_BYTES },
    awaitsCommit: true,
  });
  const leader = simulation.leader!.raft!;
  const [full, other] = simulation.nodes.filter(({ id }) => id !== leader.id);
  const client = simulation.client({ addresses: [`node-${leader.id}:8000`] });
  const found = (code: string): Finding | undefined =>
    leader.explain().findings.find((one) => one.code === code);
  const pushWithFree = async (freeBytes: number): Promise<void> => {
    full!.storage.fill(freeBytes);
    await simulation.run(2000);
    client
      .stack('s')
      .push(1)
      .catch(() => undefined);
    await simulation.run(1000);
  };

  await pushWithFree(MIN_FREE_BYTES / 2);
  t.match(leader.explain().summary, /nothing is wrong/, 'a nearly full follower still accepts entries');

  await pushWithFree(MIN_FREE_BYTES / 8);
  t.match(leader.explain(), { healthy: true, summary: /behind: its disk is nearly full/ });
  const { steps } = adviceFor({ ...found('PEER_LAGS')!, node: leader.id, about: full!.id, addresses: [] });
  t.strictSame(steps, [`Free up space on the disk of node ${full!.id}.`]);

  simulation.network.cut(leader.id, other!.id);
  await pushWithFree(MIN_FREE_BYTES / 8);
  t.match(found('COMMIT_WAITS')?.message, new RegExp(`; the disk is nearly full on node ${full!.id}$`));

  await pushWithFree(1 << 30);
  t.strictSame([found('COMMIT_WAITS'), found('PEER_LAGS')], [undefined, undefined]);
});
