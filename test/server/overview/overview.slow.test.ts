// @shares-process
// What GET /v1/overview says of whole clusters, also without a leader.
import t from '../../support/tap.ts';
import type { RaftNode } from '../../../lib/built-in/node.ts';
import { ClientTable } from '../../../lib/server/overview/client-table.ts';
import { OverviewFeed } from '../../../lib/server/overview/overview-feed.ts';
import type { Overview, OverviewHistory, OverviewNode } from '../../../lib/server/overview/overview.ts';
import { PeerKind } from '../../../protocol/constants.ts';
import { peerFrameKind } from '../../../protocol/peer/peer-frame.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { pushValues } from '../../node/support/stack-values.ts';
import { replacing } from '../../support/replacing.ts';
import { ask } from '../support/http.ts';
import { open, untilOverview } from '../support/overview.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const ELECTION_TIMEOUT_MS = 1000;

function nodeOf({ nodes }: Overview, id: number): OverviewNode {
  return nodes.find((node) => node.id === id)!;
}

t.test('the overview is right when one node after the other is lost', async (t) => {
  const cluster = await NodeCluster.start(t, 3);
  const leader = await cluster.leader();
  const [asked, lost] = cluster.nodes.filter((node) => node !== leader) as [RaftNode, RaftNode];
  const server = await open(t, asked);
  await pushValues(cluster, 0, 3);
  const isWhole = ({ cluster, nodes }: Overview): boolean =>
    cluster.leader !== null &&
    nodes.every(
      ({ reachedBy, version, role }) => reachedBy.length === 2 && version !== null && role !== null,
    );
  const whole = await untilOverview(server, 'three nodes', isWhole);
  t.match(whole, {
    node: asked.id,
    cluster: { id: 'test', changing: false },
    health: { canWrite: true, canRead: true },
    mayFail: { voters: 1, text: 'one more may fail' },
  });
  t.match(nodeOf(whole, asked.id), { reachable: true, heardMs: 0, voter: true });
  t.match(whole.health.sentence, /^Reads and writes work\b.+\.$/);
  t.equal(nodeOf(whole, whole.cluster.leader!).role, 'leader');
  t.ok(
    whole.events.some(({ kind, about }) => kind === 'leader' && about === whole.cluster.leader),
    'the election is an event',
  );

  await cluster.stop(lost.id);
  const isDown = ({ code, about }: Overview['findings'][number]): boolean =>
    code === 'PEER_DOWN' && about === lost.id;
  const two = await untilOverview(
    server,
    'the loss of a node',
    (overview) => overview.findings.some(isDown) && nodeOf(overview, lost.id).reachedBy.length === 0,
  );
  t.match(two.mayFail, { voters: 0, text: 'none may fail' });
  t.match(nodeOf(two, lost.id), { reachable: false, role: null, version: /./ });
  const down = two.findings.filter(isDown);
  t.equal(down.length, 1, 'two nodes report it, and it is there once');
  t.match(down[0], {
    level: 'warning',
    steps: [/^Start node/, /./],
  });
  t.equal(down[0]!.command, undefined, 'these nodes were not started by cordwood local up');
  t.equal(down[0]!.since, two.events.find(({ about, node }) => about === lost.id && node === asked.id)!.time);

  for (const id of cluster.ids) if (id !== asked.id) await cluster.stop(id);
  const one = await untilOverview(server, 'the loss of the majority', ({ findings }) =>
    findings.some(({ code }) => code === 'QUORUM_UNREACHABLE'),
  );
  t.match(one.health, { level: 'problem', canWrite: false });
  t.equal(
    one.health.sentence,
    `This node (node ${asked.id}) is cut off from nodes ${[1, 2, 3].filter((id) => id !== asked.id).join(' and ')}, ` +
      'so it cannot serve reads or writes. The rest of the cluster may still be serving.',
  );
  t.equal(one.findings[0]!.level, 'problem', 'the worst comes first');
  t.match(one.mayFail, { voters: 0, text: '1 more must come back' });
  const history = JSON.parse((await ask(server.port, '/v1/overview/history')).text) as OverviewHistory;
  const [...lists] = Object.values(history.figures);
  t.ok(lists.every(({ length }) => length === 900));
  t.ok(history.figures.writes.reduce<number>((sum, value) => sum + (value ?? 0), 0) >= 3);
  t.ok(history.marks.some(({ kind }) => kind === 'restart'));
});

t.test('two nodes that cannot reach each other appear through the third', async (t) => {
  const apart: Readonly<Record<number, number>> = { 1: 2, 2: 1 };
  const cluster = await NodeCluster.start(t, 3, {
    electionTimeoutMs: ELECTION_TIMEOUT_MS,
    through: (id, transport) =>
      replacing(transport, {
        setPeers: (members) => transport.setPeers(members.filter((member) => member.id !== apart[id])),
      }),
  });
  const server = await open(t, cluster.node(1));
  const overview = await untilOverview(server, 'news of node 2', (overview) => {
    const { reachedBy, version } = nodeOf(overview, 2);
    return reachedBy.length > 0 && version !== null;
  });
  t.match(nodeOf(overview, 2), { reachable: false, reachedBy: [3], role: /./ });
  t.strictSame(nodeOf(overview, 3).reachedBy, [1, 2]);
});

t.test('nodes whose summaries have not arrived are counted', async (t) => {
  const cluster = await NodeCluster.start(t, 3, {
    electionTimeoutMs: ELECTION_TIMEOUT_MS,
    through: (_id, transport) =>
      replacing(transport, {
        send: (peer, lane, parts) =>
          peerFrameKind(parts[0]!, 0) === PeerKind.watch || transport.send(peer, lane, parts),
      }),
  });
  const leader = await cluster.leader();
  const server = await open(
    t,
    cluster.nodes.find((node) => node !== leader)!,
  );
  const overview = await untilOverview(server, 'a leader', ({ health }) => health.canRead);
  const other = overview.nodes.find(({ id }) => id !== overview.node)!;
  t.match(other, { version: null, diskUsedBytes: null, reachable: true, reachedBy: [overview.node] });
  t.equal(nodeOf(overview, overview.cluster.leader!).role, 'leader');
  t.equal(overview.mayFail.voters, 1);
});

t.test('a node that must not take part reports that in its overview', async (t) => {
  const cluster = await NodeCluster.start(t, 3);
  await cluster.leader();
  await pushValues(cluster, 0, 2);
  await cluster.stop(3);
  cluster.wipe(3);
  const server = await open(t, await cluster.startNode(3));
  const overview = await untilOverview(server, 'that it is barred', ({ findings }) =>
    findings.some(({ code }) => code === 'INCARNATION_CHANGED'),
  );
  t.match(overview.health, { level: 'problem' });
  t.match(nodeOf(overview, 3).quarantine, /directory/);
});

t.test('two first overviews at once both wait for the summaries of the other nodes', async (t) => {
  const cluster = await NodeCluster.start(t, 1);
  const node = await cluster.leader();
  const feed = new OverviewFeed(node, node[INTERNALS].telemetry, new ClientTable());
  let made = 0;
  const both = [feed.overview(), feed.overview()].map((overview) => overview.then(() => made++));
  // No timer can fire before this.
  await new Promise((resolve) => queueMicrotask(() => process.nextTick(resolve)));
  t.equal(made, 0);
  await Promise.all(both);
});
