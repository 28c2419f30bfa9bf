// @shares-process
import t, { type Test } from '../../../support/tap.ts';
import { Lane, PeerKind, Status } from '../../../../protocol/constants.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { peerFrameKind } from '../../../../protocol/peer/peer-frame.ts';
import type { RaftNode } from '../../../../lib/built-in/node.ts';
import type { Transport } from '../../../../lib/transport/transport.ts';
import { until } from '../../../support/until.ts';
import { Caller } from '../../support/caller.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { pushValues } from '../../support/stack-values.ts';
import { replacing } from '../../../support/replacing.ts';

/** So long that no test waits until patience ends, which is five times this. */
const ELECTION_TIMEOUT_MS = 20_000;

/** `transport` without a way to the others on any lane, as long as `isCut` says so. */
function cutOff(transport: Transport, isCut: () => boolean): Transport {
  return replacing(transport, {
    send: (peer, lane, parts) => !isCut() && transport.send(peer, lane, parts),
  });
}

/** A follower that answers reads, and what cuts off a node: its number in `way.cut`. */
async function asking(t: Test): Promise<{
  way: { cut: number | null };
  cluster: NodeCluster;
  leader: RaftNode;
  follower: RaftNode;
  caller: Caller;
}> {
  const way: { cut: number | null } = { cut: null };
  const cluster = await NodeCluster.start(t, 3, {
    electionTimeoutMs: ELECTION_TIMEOUT_MS,
    through: (id, transport) => cutOff(transport, () => way.cut === id),
  });
  await pushValues(cluster, 0, 1);
  const leader = await cluster.leader();
  const follower = cluster.nodes.find((node) => node !== leader)!;
  const caller = new Caller(follower);
  await until('an answer', async () => (await caller.query(StackOp.size, 's')).status === Status.ok);
  return { way, cluster, leader, follower, caller };
}

// A restart of a whole cluster with a million values took 6.2 s once instead of 1.5: the first read was put to a
// follower that had heard of its leader before its own connection to it was up.
t.test('a read whose request cannot be sent is refused at once', async (t) => {
  const { way, follower, caller } = await asking(t);
  way.cut = follower.id;
  t.equal((await caller.query(StackOp.size, 's')).status, Status.noLeader);
  way.cut = null;
  t.equal((await caller.query(StackOp.size, 's')).status, Status.ok);
});

t.test('a read is refused when the connection of its request is lost', async (t) => {
  const { way, cluster, leader, follower, caller } = await asking(t);
  // The query arrives, the answer does not.
  way.cut = leader.id;
  let asked = false;
  cluster.onFrame = (to, bytes, start) => {
    if (to === leader.id && peerFrameKind(bytes, start) === PeerKind.readRequest) asked = true;
  };
  const answer = caller.query(StackOp.size, 's');
  await until('the query to arrive', () => asked);
  t.equal(caller.waiting, 1);
  cluster.inbox(follower.id).onDown(leader.id, Lane.control);
  t.equal((await answer).status, Status.noLeader);
});
