// @shares-process
import t, { type Test } from '../../../support/tap.ts';
import type { RaftNode } from '../../../../lib/built-in/node.ts';
import { PeerKind, Status } from '../../../../protocol/constants.ts';
import { MergedOp } from '../../../../lib/data/crdts/operations.ts';
import { peerFrameKind } from '../../../../protocol/peer/peer-frame.ts';
import { until } from '../../../support/until.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { replacing } from '../../../support/replacing.ts';
import { MergedCaller } from './support/merged-caller.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

const ALL = [1, 2, 3];
const DATA: readonly number[] = [PeerKind.mergedQuestion, PeerKind.mergedChanges];

/** Three nodes that have met. Frames for which `isLost` returns true do not leave their node. */
async function start(t: Test, isLost = (_kind: number): boolean => false): Promise<NodeCluster> {
  const cluster = await NodeCluster.start(t, 3, {
    electionTimeoutMs: 400,
    through: (_id, transport) =>
      replacing(transport, {
        send: (peer, lane, parts) => isLost(peerFrameKind(parts[0]!, 0)) || transport.send(peer, lane, parts),
      }),
  });
  await until('all nodes to meet', () =>
    cluster.nodes.every((node) => node.status().peers.every(({ connected }) => connected)),
  );
  return cluster;
}

/** Removes members, through whichever node leads. Returns that node. */
function remove(cluster: NodeCluster, ...gone: number[]): Promise<RaftNode> {
  return until(`${gone.join()} to be removed`, async () => {
    const leader = await cluster.leader();
    try {
      await leader.reconfigure({ voters: ALL.filter((id) => !gone.includes(id)) });
      return leader;
    } catch (error) {
      if ((error as { code?: string }).code === 'TIMEOUT') throw error;
      return null;
    }
  });
}

async function followerOf(cluster: NodeCluster): Promise<number> {
  const { id } = await cluster.leader();
  return (id % 3) + 1;
}

t.test(
  'the first change of a cluster is kept if its node is removed before others have heard of it',
  async (t) => {
    let isAsked = false;
    let isLeavingLeader = (): boolean => false;
    const cluster = await start(t, (kind) => {
      // If the node has been elected meanwhile, it removes itself, and hands over its data without being asked.
      isAsked ||= kind === PeerKind.mergedClose || isLeavingLeader();
      return !isAsked && DATA.includes(kind);
    });
    const gone = await followerOf(cluster);
    await new MergedCaller(cluster.node(gone)).add('likes', 5);
    isLeavingLeader = () => cluster.node(gone)[INTERNALS].core.role === 'leader';
    const leader = await remove(cluster, gone);
    t.equal(await new MergedCaller(leader).count('likes'), 5);
  },
);

t.test('a leader without merged data accepts none while it removes itself', async (t) => {
  const cluster = await start(t);
  const leader = await cluster.leader();
  let answer: Promise<{ status: number }> | undefined;
  cluster.onFrame = () => {
    if (leader[INTERNALS].core.config.outgoing.length > 0)
      answer ??= new MergedCaller(leader).write(MergedOp.add, 'likes', 1);
  };
  await remove(cluster, leader.id);
  t.not((await answer)?.status, Status.ok);
});

t.test('a removal creates no files for merged data, and does not wait for a node that is down', async (t) => {
  const cluster = await start(t);
  const gone = await followerOf(cluster);
  await remove(cluster, gone);
  const other = await start(t);
  const dead = await followerOf(other);
  await other.stop(dead);
  await remove(other, dead);
  const files = [...cluster.disks, ...other.disks].flatMap((disk) => disk.files());
  t.strictSame(
    files.filter((file) => file.includes('merged')),
    [],
  );
});

t.test('the others hear of merged data before the first change is acknowledged', async (t) => {
  const cluster = await start(t);
  const gate = cluster.gate(1);
  gate.stall();
  const adding = new MergedCaller(cluster.node(1)).add('likes', 1);
  await until('node 2 to hear of it', () => cluster.disk(2).exists('node/merged'));
  gate.resume();
  t.equal(await adding, 1);
});

t.test('a member that leaves is kept from accepting changes while another one is awaited', async (t) => {
  const cluster = await start(t);
  const leader = await cluster.leader();
  const [first, slow] = ALL.filter((id) => id !== leader.id) as [number, number];
  const writer = new MergedCaller(cluster.node(slow));
  await writer.add('likes', 1);
  await until('all to have it', () => cluster.nodes.every((node) => node.merged()!.names === 1));
  const gate = cluster.gate(slow);
  gate.stall();
  const adding = writer.add('likes', 1);
  let closes = 0;
  cluster.onFrame = (to, bytes, start) => {
    if (to === first && peerFrameKind(bytes, start) === PeerKind.mergedClose) closes++;
  };
  const removing = remove(cluster, first, slow);
  await until('the request to be renewed', () => closes > 1 || leader.status().role !== 'leader');
  gate.resume();
  await Promise.all([adding, removing]);
  t.equal(await new MergedCaller(leader).count('likes'), 2);
});
