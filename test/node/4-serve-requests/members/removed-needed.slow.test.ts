// @shares-process
// The counterpart of test/golden/removed-needed.txt where nothing crashes, but the network fails for a while.
import t from '../../../support/tap.ts';
import type { RaftNode } from '../../../../lib/built-in/node.ts';
import { PeerKind, Status } from '../../../../protocol/constants.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { peerFrameKind } from '../../../../protocol/peer/peer-frame.ts';
import { pause, until } from '../../../support/until.ts';
import { Caller } from '../../support/caller.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { pushValues } from '../../support/stack-values.ts';
import { putBack } from '../../support/disk-faults.ts';
import { replacing } from '../../../support/replacing.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

const ELECTION_TIMEOUT_MS = 500;

/** A new cluster may elect a second leader right after the first, but not once all nodes follow one. */
async function leaderAfter(cluster: NodeCluster, pushes: number): Promise<RaftNode> {
  await pushValues(cluster, 0, pushes);
  const nodes = cluster.nodes;
  return until('all to follow one leader', () =>
    nodes.find((one) =>
      nodes.every(
        ({ [INTERNALS]: { core } }) => core.leader === one.id && core.term === one[INTERNALS].core.term,
      ),
    ),
  );
}

t.test('a node whose removal is not committed still votes for those who need its vote', async (t) => {
  let cut = false;
  let healed = false;
  let removed = 0;
  const cluster = await NodeCluster.start(t, 2, {
    electionTimeoutMs: ELECTION_TIMEOUT_MS,
    through: (id, transport) =>
      replacing(transport, {
        send: (peer, lane, parts) => {
          // The entry that ends the joint phase is on the disk of the leader alone.
          const config = cluster.nodes.find((node) => node.id === id)?.[INTERNALS].core.config;
          cut ||= id === removed && config!.outgoing.length === 0 && config!.voters.length === 1;
          return (cut && !healed) || transport.send(peer, lane, parts);
        },
      }),
  });
  const leader = await leaderAfter(cluster, 1);
  const other = cluster.node(3 - leader.id);
  removed = leader.id;

  const change = leader.reconfigure({ voters: [other.id] });
  await until('the network to fail', () => cut);
  t.equal(other[INTERNALS].core.config.outgoing.length, 2, 'the other needs both votes');
  // Longer than a removed node is talked to.
  await pause(4 * ELECTION_TIMEOUT_MS);
  t.equal(leader.status().quarantine, null);
  healed = true;

  await until(
    'the other to lead',
    () => other.status().role === 'leader' && other[INTERNALS].core.termCommitted,
  );
  t.match(await change, { done: true, config: { voters: [other.id], retired: [removed] } });
  t.match(await new Caller(other).command(StackOp.push, 's', 1), { status: Status.ok });
  await until('the removed one to know', () => leader.status().quarantine !== null);
});

t.test('a removed voter still gets votes while its removal is uncommitted', async (t) => {
  // Of four voters 1 leads and removes 4. The entry that ends the joint phase reaches nobody; the next leader's entries reach
  // 4 only, and then it dies: 4 needs the votes of the other two, and neither can win without 4's.
  let first = 0;
  let removed = 0;
  let lagging = 0;
  let cut = false;
  let healed = false;
  const cluster = await NodeCluster.start(t, 4, {
    electionTimeoutMs: ELECTION_TIMEOUT_MS,
    through: (id, transport) =>
      replacing(transport, {
        ackChannel: () => null,
        send: (to, lane, parts) => {
          const config = cluster.nodes.find((node) => node.id === id)?.[INTERNALS].core.config;
          cut ||= id === first && config!.outgoing.length === 0 && config!.voters.length === 3;
          const kind = peerFrameKind(parts[0]!, 0);
          const isLost =
            id === first ||
            to === first ||
            (id === removed && kind === PeerKind.voteRequest) ||
            kind === PeerKind.appendAck ||
            (to === lagging && kind === PeerKind.append);
          return (cut && !healed && isLost) || transport.send(to, lane, parts);
        },
      }),
  });
  const ids = cluster.ids;
  const leader = await leaderAfter(cluster, 2);
  first = leader.id;
  removed = ids.findLast((id) => id !== first)!;
  const change = leader.reconfigure({ voters: ids.filter((id) => id !== removed) });
  await Promise.race([change, until('the joint phase to end', () => cut)]);
  const others = (): RaftNode[] => cluster.nodes.filter((node) => node !== leader);
  await until(
    'the next leader',
    () => cut && others().some(({ [INTERNALS]: { core } }) => core.role === 'leader'),
  );
  const next = others().find(({ [INTERNALS]: { core } }) => core.role === 'leader')!;
  const rest = others().filter((node) => node !== next);
  await until('its first entry to be everywhere', () =>
    rest.every(({ [INTERNALS]: { core } }) => core.durableIndex === next[INTERNALS].core.lastIndex),
  );
  lagging = rest.find(({ id }) => id !== removed)!.id;
  void new Caller(next).command(StackOp.push, 's', 1).catch(() => undefined);
  const needed = cluster.node(removed);
  await until(
    'one entry more',
    () => needed[INTERNALS].core.durableIndex > cluster.node(lagging)[INTERNALS].core.durableIndex,
  );
  await cluster.stop(next.id);
  healed = true;

  await until('three of four to have a leader', () =>
    cluster.nodes.some(({ [INTERNALS]: { core } }) => core.role === 'leader' && core.termCommitted),
  );
});

t.test('a node in quarantine tells no voter of a removal that may never have been committed', async (t) => {
  // Of six voters 1 leads and removes 3. The entry that ends the joint phase reaches 2 alone. The power fails everywhere; 1
  // does not come back, and 2 finds damage behind that entry. Both majorities need 3, which 2 may not send away.
  let first = 0;
  let witness = 0;
  let cut = false;
  const cluster = await NodeCluster.start(t, 6, {
    electionTimeoutMs: ELECTION_TIMEOUT_MS,
    through: (id, transport) =>
      replacing(transport, {
        send: (to, lane, parts) => {
          const config = cluster.nodes.find((node) => node.id === id)?.[INTERNALS].core.config;
          cut ||= id === first && config!.outgoing.length === 0 && config!.voters.length === 5;
          return (cut && id === first && to !== witness) || transport.send(to, lane, parts);
        },
      }),
  });
  const ids = cluster.ids;
  const leader = await leaderAfter(cluster, 3);
  const [second, removed] = ids.filter((id) => id !== leader.id) as [number, number];
  witness = second;
  first = leader.id;
  const change = leader.reconfigure({ voters: ids.filter((id) => id !== removed) });
  await Promise.race([change, until('the joint phase to end', () => cut)]);
  const disk = cluster.disk(witness);
  const placeOf = (text: string): { path: string; offset: number } | undefined =>
    disk
      .files()
      .map((path) => ({ path, offset: Buffer.from(disk.content(path)).indexOf(text) }))
      .find(({ offset }) => offset >= 0);
  for (const text of ['first marker', 'second marker', 'third marker']) {
    void new Caller(leader).command(StackOp.push, 's', text).catch(() => undefined);
    await until(`the ${text}`, () => placeOf(text));
  }
  const lost = leader.id;
  const copies = cluster.disks.map((each) => each.clone());
  await Promise.all(ids.map((id) => cluster.stop(id)));
  first = 0;
  cut = false;
  for (const [i, each] of cluster.disks.entries()) putBack(each, copies[i]!);
  const { path, offset } = placeOf('first marker')!;
  disk.corrupt(path, offset, 0xff);

  await cluster.startNode(witness);
  t.ok(cluster.node(witness).status().quarantine, 'it has lost what it may have acknowledged');
  await Promise.all(ids.filter((id) => id !== lost && id !== witness).map((id) => cluster.startNode(id)));
  await until('a leader', () => cluster.nodes.some(({ [INTERNALS]: { core } }) => core.termCommitted));
});
