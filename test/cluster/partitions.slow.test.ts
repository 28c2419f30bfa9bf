// Links between nodes that break without a sign, in one direction or both, or are slow.
import t from '../support/tap.ts';
import type { RaftNode } from '../../lib/built-in/node.ts';
import { Lane } from '../../protocol/constants.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { until } from '../support/until.ts';
import { ELECTION_TIMEOUT_MS, PartitionedCluster } from './partitioned-cluster.ts';

t.test('three nodes', async (t) => {
  const cluster = await PartitionedCluster.start(t, 3);
  const client = await cluster.client();
  let size = 0;
  const roleOf = (node: RaftNode): string => node.status().role;

  const others = (node: RaftNode): RaftNode[] => cluster.nodes.filter((other) => other !== node);
  /** What every case ends with. */
  const healed = async (): Promise<void> => {
    cluster.heal();
    await cluster.converged();
    size = await client.stack('s').push('healed');
    t.equal(await client.stack('s').size(), size);
  };

  await t.test('a leader whose cables are pulled', async (t) => {
    const leader = await cluster.settled();
    const direct = await cluster.client({ addresses: [cluster.addressOf(leader)], preferLeader: false });
    await direct.stack('s').push('before');
    cluster.split([leader], others(leader), 'hole');
    const lost = direct
      .stack('s')
      .push('lost?', { timeoutMs: 4_000 })
      .then(
        () => 'done',
        (error: unknown) => (CordwoodError.is(error) ? `${error.code} ${error.outcome}` : String(error)),
      );
    const stale = direct
      .stack('s')
      .top({ timeoutMs: 4_000 })
      .then(
        (value) => `stale: ${String(value)}`,
        (error: unknown) => (CordwoodError.is(error) ? error.outcome : String(error)),
      );
    await client.stack('s').push('meanwhile');
    await cluster.until('the old leader to give up', () => roleOf(leader) !== 'leader');
    t.match(await lost, /^(OUTCOME_UNKNOWN|TIMEOUT) unknown$|^NO_LEADER not_applied$/);
    t.equal(await stale, 'not_applied');
    // The old leader may still forward the push that timed out, but it cannot take effect after its client's next write.
    cluster.heal();
    await direct.stack('s').push('after');
    const values: unknown[] = [];
    while ((await client.stack('s').size()) > 0) values.unshift(await client.stack('s').pop());
    const late = (await lost).endsWith('unknown') && values.includes('lost?') ? ['lost?'] : [];
    t.strictSame(values, ['before', 'meanwhile', ...late, 'after']);
    await healed();
  });

  await t.test('a leader that is heard and hears nobody', async (t) => {
    const leader = await cluster.settled();
    for (const other of others(leader)) cluster.link(other, leader).state = 'hole';
    await cluster.until('it gives up, though its heartbeats arrive', () => roleOf(leader) !== 'leader');
    t.ok((await client.stack('s').push('by another leader')) > 0);
    t.ok(others(leader).some((node) => roleOf(node) === 'leader'));
    await healed();
  });

  await t.test('a leader that hears and is not heard', async (t) => {
    const leader = await cluster.settled();
    for (const other of others(leader)) cluster.link(leader, other).state = 'hole';
    await client.stack('s').push('by another leader');
    await cluster.until('it gives up', () => roleOf(leader) !== 'leader');
    t.ok(others(leader).some((node) => roleOf(node) === 'leader'));
    await healed();
  });

  await t.test('a follower that was away does not disturb whoever leads when it is back', async (t) => {
    const leader = await cluster.settled();
    const term = leader.status().term;
    const follower = others(leader)[0]!;
    for (const state of ['hole', 'cut'] as const) {
      cluster.split([follower], others(follower), state);
      await cluster.until('it looks for a leader', () => roleOf(follower) === 'preCandidate');
      await client.stack('s').push('without it');
      // Long enough for several campaigns: each must come to nothing.
      await cluster.elapse(4);
      await healed();
      t.equal((await cluster.settled()).id, leader.id);
      t.equal(leader.status().term, term, state);
    }
    // It hears nothing, and its own requests for votes arrive.
    for (const other of others(follower)) cluster.link(other, follower).state = 'hole';
    await cluster.until('it looks for a leader', () => roleOf(follower) === 'preCandidate');
    await cluster.elapse(4);
    t.equal(leader.status().term, term);
    await healed();
    t.equal(leader.status().term, term);
  });

  // TCP tries again after pauses that double. Measured with packets dropped for a minute: the cluster had no leader for
  // another 49 s.
  await t.test(
    'connections that carry nothing any more, long after the network is whole again',
    async (t) => {
      cluster.split(cluster.nodes, cluster.nodes, 'hole');
      await cluster.until('nobody to lead', () => cluster.nodes.every((node) => roleOf(node) !== 'leader'));
      cluster.strand();
      await healed();
      const leader = await cluster.settled();
      const [follower, other] = others(leader) as [RaftNode, RaftNode];
      // One that the others continue without, and that hears of them again before it has missed them.
      cluster.link(follower, leader).strand();
      cluster.link(leader, follower).strand();
      cluster.link(other, follower).state = 'hole';
      await client.stack('s').push('without it');
      await healed();
      t.equal((await cluster.converged()).length, 3);
      t.equal(follower.status().leader, (await cluster.settled()).id);
    },
  );

  // The leader has nothing to send and misses nothing.
  await t.test(
    'a lane that carries no forwarded requests any more, and is used for nothing else',
    async (t) => {
      const leader = await cluster.settled();
      const follower = others(leader)[0]!;
      const direct = await cluster.client({
        addresses: [cluster.addressOf(follower)],
        preferLeader: false,
      });
      const before = await direct.stack('s').push('before');
      cluster.link(follower, leader).strand(Lane.data);
      t.equal(await direct.stack('s').push('behind'), before + 1);
      await healed();
    },
  );

  await t.test('slow links', async (t) => {
    const leader = await cluster.settled();
    const term = leader.status().term;
    for (const a of cluster.nodes)
      for (const b of others(a)) cluster.link(a, b).delayMs = ELECTION_TIMEOUT_MS / 5;
    const before = size;
    await Promise.all(Array.from({ length: 500 }, (_, i) => client.stack('s').push(i)));
    t.equal(await client.stack('s').size(), before + 500);
    t.equal(leader.status().term, term, 'slow is not dead');
    await healed();
  });
});

t.test('a bridge: one node between two pairs that do not see each other', async (t) => {
  const cluster = await PartitionedCluster.start(t, 5);
  const client = await cluster.client();
  const [a, b, bridge, c, d] = cluster.nodes as [RaftNode, RaftNode, RaftNode, RaftNode, RaftNode];
  cluster.split([a, b], [c, d], 'hole');
  await client.stack('s').push('over the bridge');
  const settledTerm = async (): Promise<number> => {
    await client.stack('s').push('again');
    return Math.max(...cluster.nodes.map((node) => node.status().term));
  };
  await until('an end of elections', async () => {
    const term = await settledTerm();
    await cluster.elapse(4);
    return (await settledTerm()) === term;
  });
  t.ok((await client.stack('s').size()) > 2);
  cluster.heal();
  await cluster.converged();
  t.equal(bridge.status().leader, (await cluster.settled()).id);
});
