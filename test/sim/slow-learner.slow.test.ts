// @shares-process
import t from '../support/tap.ts';
import { StackMachine } from '../../lib/data/stacks/state/stack-machine.ts';
import type { MembershipTarget } from '../../lib/node/members/membership-plan.ts';
import { SnapshotTransfers } from '../../lib/node/snapshots/snapshot-transfers.ts';
import { Simulation } from '../../lib/testing/cluster/simulation.ts';
import type { CordwoodError } from '../../protocol/errors.ts';

/** Longer than a change may take without progress. */
const SLOW_MS = 65_000;

/** Promotes a learner that seems to need `SLOW_MS`, and resolves to how that ends. */
async function promote(progress: 'entries' | 'snapshot' | 'none'): Promise<string> {
  const options = { heartbeatMs: 400, electionTimeoutMs: 2000 };
  const simulation = new Simulation({ seed: 3, nodes: 3, machine: () => new StackMachine(), options });
  await simulation.until('a leader', () => simulation.leader?.core.termCommitted === true, 50_000);
  const leader = simulation.leader!;
  const change = async (target: MembershipTarget): Promise<string> => {
    let outcome = '';
    leader.run(() => {
      leader.raft!.reconfigure(target).then(
        () => (outcome = 'done'),
        (error: unknown) => (outcome = (error as CordwoodError).code),
      );
    });
    await simulation.until('the change', () => outcome !== '', 2 * SLOW_MS);
    return outcome;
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
