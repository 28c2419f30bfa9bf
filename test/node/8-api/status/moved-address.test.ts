// @shares-process
import t from '../../../support/tap.ts';
import { bootstrapOf } from '../../../../lib/node/0-base/options/options.ts';
import { movedAddress } from '../../../../lib/node/8-api/status/cluster-list.ts';
import type { DescribedNode } from '../../../../lib/node/8-api/status/described-node.ts';
import { whyNoLeader } from '../../../../lib/node/8-api/status/explain.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../../support/cluster/node-cluster.ts';

t.test('the advice for a moved node contains the complete command', async (t) => {
  const members = [1, 2, 3].map((id) => ({ id, peerAddress: `W${id}:1` }));
  const config = { ...bootstrapOf(members), voters: [1, 2], learners: [3] };
  const said = (peerAddress: string, listenAddress = peerAddress): string | null =>
    movedAddress(config, { id: 2, peerAddress, listenAddress });
  t.equal(said('w2:1'), null, 'the same, written in another way');
  t.equal(said('w2:1', '0.0.0.0:1'), null);
  t.match(said('x:5'), /: cordwood member set --voters 1,2 --learners 3 2=x:5$/);
  t.match(said('x:5', '0.0.0.0:6'), / 2=x:6$/);
});

t.test('a node that no other reaches says so, and not that an election is under way', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { ...FAST_ELECTIONS, spares: 1 });
  await cluster.settled();
  await cluster.stop(3, { transfer: false });
  const node = await cluster.startNode(3, { peerListen: cluster.peerAddress(4) });
  const knows = (): boolean => node.explain().findings.some(({ code }) => code === 'NOT_REACHED');
  await cluster.until('it knows', knows);
  await cluster.elapse(2);
  // A node that hears nothing dials again, and reaches nobody for that moment.
  await cluster.until('it has its connections', knows);
  const both = `look for it at ${cluster.peerAddress(3)}, but it listens at ${cluster.peerAddress(4)}`;
  t.match(node.explain().summary, both);
  t.match(node.status().whyNoLeader, both);
});

t.test('a restarted replica does not claim to listen at port 0', async (t) => {
  const config = bootstrapOf([1, 2, 3].map((id) => ({ id, peerAddress: `replica${id}:1` })));
  const slot = { names: { describe: () => '127.0.0.1:39795' } };
  const node = {
    core: { config, leader: 0 },
    options: { id: 1, listenAddress: '127.0.0.1:0', slot },
    connected: new Set([2, 3]),
    transport: { isReached: () => false },
    health: { diskStalled: false },
    quarantine: { reason: null },
    registry: { eviction: null },
  } as unknown as DescribedNode;
  t.match(
    whyNoLeader(node),
    /reaches it: it listens at a new port after each start, .* If this persists, check/,
  );
});
