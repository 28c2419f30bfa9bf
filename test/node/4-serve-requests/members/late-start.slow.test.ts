// @shares-process
import t from '../../../support/tap.ts';
import { Status } from '../../../../protocol/constants.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { pause } from '../../../../lib/util/runtime.ts';
import { steadyClock } from '../../../support/steady-clock.ts';
import { Caller } from '../../support/caller.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../../support/cluster/node-cluster.ts';

t.test('nodes of a cluster that start at different times do not wait for an election timeout', async (t) => {
  // Longer than the test's patience: only a campaign before its time makes a leader.
  const cluster = await NodeCluster.start(t, 3, { ...FAST_ELECTIONS, electionTimeoutMs: 60_000 });
  const leader = await cluster.settled();
  const [first, last] = [1, 2, 3].filter((id) => id !== leader.id) as [number, number];
  await cluster.stop(last, { transfer: false });
  t.match(await new Caller(leader).command(StackOp.push, 's', 1), { status: Status.ok });
  await cluster.until('both have it', () =>
    cluster.nodes.every((n) => n.status().appliedIndex === n.status().lastIndex),
  );
  await cluster.stop(leader.id, { transfer: false });
  await cluster.stop(first, { transfer: false });
  await cluster.startNode(first);
  // The quick attempts of a node that starts alone are over after a quarter of a second.
  await pause(steadyClock, 800);
  t.equal(cluster.node(first).leader, null);
  // Its log is older: it cannot win, and the other has given up by now.
  await cluster.startNode(last);
  t.equal((await cluster.settled()).id, first);
});
