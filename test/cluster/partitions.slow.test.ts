// Links between nodes that break without a sign, in one direction or both, or are slow.
import t from '../support/tap.ts';
import { Lane } from '../../protocol/constants.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { TestCluster } from '../support/cluster/test-cluster.ts';
import type { TestNode } from '../support/cluster/test-node.ts';
import { pause, until } from '../support/until.ts';

/** Several cases count elections, and a pause of this process, which carries all messages, must not cause one. */
const ELECTION_TIMEOUT_MS = 1_000;
const args = ['--election-timeout-ms', String(ELECTION_TIMEOUT_MS), '--heartbeat-ms', '100'];

t.test('three nodes', async (t) => {
  const cluster = await TestCluster.start(t, { proxied: true, args });
  const client = await cluster.client({ timeoutMs: 30_000 });
  let size = 0;
  const roleOf = async (node: TestNode): Promise<string | undefined> => (await node.status())?.role;

  const others = (node: TestNode): TestNode[] => cluster.nodes.filter((other) => other !== node);
  /** What every case ends with. */
  const healed = async (): Promise<void> => {
    cluster.heal();
    await cluster.converged();
    size = await client.push('s', 'healed');
    t.equal(await client.size('s'), size);
  };

  await t.test('a leader whose cables are pulled', async (t) => {
    const leader = await cluster.settled();
    const direct = await cluster.client({ addresses: [leader.address], preferLeader: false });
    await direct.push('s', 'before');
    cluster.split([leader], others(leader), 'hole');
    const lost = direct.push('s', 'lost?', { timeoutMs: 4_000 }).then(
      () => 'done',
      (error: unknown) => (CordwoodError.is(error) ? `${error.code} ${error.outcome}` : String(error)),
    );
    const stale = direct.top('s', { timeoutMs: 4_000 }).then(
      (value) => `stale: ${String(value)}`,
      (error: unknown) => (CordwoodError.is(error) ? error.outcome : String(error)),
    );
    await client.push('s', 'meanwhile');
    await until('the old leader to give up', async () => (await roleOf(leader)) !== 'leader');
    t.match(await lost, /^(OUTCOME_UNKNOWN|TIMEOUT) unknown$|^NO_LEADER not_applied$/);
    t.equal(await stale, 'not_applied');
    await healed();
  });

  await t.test('a leader that is heard and hears nobody', async (t) => {
    const leader = await cluster.settled();
    for (const other of others(leader)) cluster.link(other, leader).state = 'hole';
    await until('it gives up, though its heartbeats arrive', async () => (await roleOf(leader)) !== 'leader');
    t.ok((await client.push('s', 'by another leader')) > 0);
    t.not((await cluster.leader()).id, leader.id);
    await healed();
  });

  await t.test('a leader that hears and is not heard', async (t) => {
    const leader = await cluster.settled();
    for (const other of others(leader)) cluster.link(leader, other).state = 'hole';
    await client.push('s', 'by another leader');
    await until('it gives up', async () => (await roleOf(leader)) !== 'leader');
    t.not((await cluster.leader()).id, leader.id);
    await healed();
  });

  await t.test('a follower that was away does not disturb whoever leads when it is back', async (t) => {
    const leader = await cluster.settled();
    const term = (await leader.status())!.term;
    const follower = others(leader)[0]!;
    for (const state of ['hole', 'cut'] as const) {
      cluster.split([follower], others(follower), state);
      await until('it looks for a leader', async () => (await roleOf(follower)) === 'preCandidate');
      await client.push('s', 'without it');
      // Long enough for several campaigns: each must come to nothing.
      await pause(4 * ELECTION_TIMEOUT_MS);
      await healed();
      t.equal((await cluster.leader()).id, leader.id);
      t.equal((await leader.status())!.term, term, state);
    }
    // It hears nothing, and its own requests for votes arrive.
    for (const other of others(follower)) cluster.link(other, follower).state = 'hole';
    await until('it looks for a leader', async () => (await roleOf(follower)) === 'preCandidate');
    await pause(4 * ELECTION_TIMEOUT_MS);
    t.equal((await leader.status())!.term, term);
    await healed();
    t.equal((await leader.status())!.term, term);
  });

  // TCP tries again after pauses that double. Measured with packets dropped for a minute: the cluster had no leader for
  // another 49 s.
  await t.test(
    'connections that carry nothing any more, long after the network is whole again',
    async (t) => {
      cluster.split(cluster.nodes, cluster.nodes, 'hole');
      await until('nobody to lead', async () => {
        const roles = await Promise.all(cluster.nodes.map(roleOf));
        return roles.every((role) => role !== undefined && role !== 'leader');
      });
      cluster.strand();
      await healed();
      const leader = await cluster.settled();
      const [follower, other] = others(leader) as [TestNode, TestNode];
      // One that the others continue without, and that hears of them again before it has missed them.
      cluster.link(follower, leader).strand();
      cluster.link(leader, follower).strand();
      cluster.link(other, follower).state = 'hole';
      await client.push('s', 'without it');
      await healed();
      t.equal((await cluster.converged()).length, 3);
    },
  );

  // The leader has nothing to send and misses nothing.
  await t.test(
    'a lane that carries no forwarded requests any more, and is used for nothing else',
    async (t) => {
      const leader = await cluster.settled();
      const follower = others(leader)[0]!;
      const direct = await cluster.client({
        addresses: [follower.address],
        preferLeader: false,
        timeoutMs: 60_000,
      });
      const before = await direct.push('s', 'before');
      cluster.link(follower, leader).strand(Lane.data);
      t.equal(await direct.push('s', 'behind'), before + 1);
      await healed();
    },
  );

  await t.test('slow links', async (t) => {
    const leader = await cluster.settled();
    const term = (await leader.status())!.term;
    for (const a of cluster.nodes)
      for (const b of others(a)) cluster.link(a, b).delayMs = ELECTION_TIMEOUT_MS / 5;
    const before = size;
    await Promise.all(Array.from({ length: 500 }, (_, i) => client.push('s', i)));
    t.equal(await client.size('s'), before + 500);
    t.equal((await leader.status())!.term, term, 'slow is not dead');
    await healed();
  });
});

t.test('a bridge: one node between two pairs that do not see each other', async (t) => {
  const cluster = await TestCluster.start(t, { nodes: 5, proxied: true, args });
  const client = await cluster.client({ timeoutMs: 30_000 });
  const [a, b, bridge, c, d] = cluster.nodes as [TestNode, TestNode, TestNode, TestNode, TestNode];
  cluster.split([a, b], [c, d], 'hole');
  await client.push('s', 'over the bridge');
  const settledTerm = async (): Promise<number> => {
    await client.push('s', 'again');
    return Math.max(
      ...(await Promise.all(cluster.nodes.map(async (node) => (await node.status())?.term ?? 0))),
    );
  };
  await until('an end of elections', async () => {
    const term = await settledTerm();
    await pause(4 * ELECTION_TIMEOUT_MS);
    return (await settledTerm()) === term;
  });
  t.ok((await client.size('s')) > 2);
  cluster.heal();
  await cluster.converged();
  t.ok(bridge.alive);
});
