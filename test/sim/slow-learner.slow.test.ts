// @shares-process
import t from '../support/tap.ts';
import type { MembershipTarget } from '../../lib/node/4-serve-requests/members/membership-plan.ts';
import { SnapshotTransfers } from '../../lib/node/3-apply-writes/snapshots/snapshot-transfers.ts';
import { SimulatedCluster, stacksOnly } from '../support/cluster/simulated-cluster.ts';

/** Longer than a change may take without progress. */
const SLOW_MS = 65_000;

/** Promotes a learner that seems to need `SLOW_MS`, and resolves to how that ends. */
async function promote(progress: 'entries' | 'snapshot' | 'none'): Promise<string> {
  const options = { heartbeatMs: 400, electionTimeoutMs: 2000 };
  const simulation = await SimulatedCluster.start({
    seed: 3,
    machine: stacksOnly,
    options,
    awaitsCommit: true,
  });
  const leader = simulation.leader!;
  const change = (target: MembershipTarget): Promise<string> => {
    const changing = simulation.callAt(leader, (raft) => raft.reconfigure(target).then(() => 'done'));
    return simulation.resultOrCode(changing, 2 * SLOW_MS);
  };
  const learner = (leader.id % 3) + 1;
  await change({ voters: [1, 2, 3].filter((id) => id !== learner), learners: [learner] });

  const startMs = simulation.events.nowMs;
  const share = (): number => (simulation.events.nowMs - startMs) / SLOW_MS;
  const { core } = leader;
  const progressOf = core.progressOf.bind(core);
  core.progressOf = (id) => {
    const real = progressOf(id);
    if (id !== learner || share() >= 1) return real;
    return Object.assign(Object.create(real!), {
      neededIndex: 0,
      match: progress === 'entries' ? share() : 0,
    });
  };
  SnapshotTransfers.prototype.ackedBytesOf = () => (progress === 'snapshot' ? share() : 0);
  return change({ voters: [1, 2, 3] });
}

t.test('a change of the members takes as long as a new voter makes progress', async (t) => {
  const { ackedBytesOf } = SnapshotTransfers.prototype;
  t.teardown(() => void (SnapshotTransfers.prototype.ackedBytesOf = ackedBytesOf));
  t.equal(await promote('entries'), 'done');
  t.equal(await promote('snapshot'), 'done');
  t.equal(await promote('none'), 'TIMEOUT');
});
