// @shares-process
// A leader accepts no pop that would commit only after its caller has given up.
import t from '../../support/tap.ts';
import type { Client, CordwoodError } from '../../../lib/client.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { Replies } from '../../../lib/node/0-base/loop/replies.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { setDistance, setSession } from '../../../protocol/client/client-codec.ts';
import { FRAME_HEADER_BYTES } from '../../../protocol/constants.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import {
  SimulatedCluster,
  type SimulatedClusterOptions,
  stacksOnly,
} from '../../support/cluster/simulated-cluster.ts';

const POP = encodeValue([StackOp.pop, 's']);
const MIN_FREE_BYTES = 4 << 20;
const STOCK = 1000;
const ELECTION_MS = 1000;

/** A cluster with a stack of `STOCK` values. */
async function stocked(seed: number, options: SimulatedClusterOptions = {}) {
  const simulation = new SimulatedCluster({
    seed,
    machine: stacksOnly,
    options: { electionTimeoutMs: ELECTION_MS, heartbeatMs: 100, minFreeBytes: MIN_FREE_BYTES },
    ...options,
  });
  const auditor = simulation.client({ timeoutMs: 30_000 });
  await simulation.settle(auditor.stack('s').pushMany(Array.from({ length: STOCK }, (_, n) => n)));
  await simulation.run(ELECTION_MS / 2);
  const leader = simulation.leader!;
  const followers = simulation.followers as [SimNode, SimNode, ...SimNode[]];
  const clientAt = ({ id }: SimNode): Client => simulation.clientAt(id, { timeoutMs: 2000 });
  /** Resolves to the duration of the stop. */
  const stop = async (node: SimNode): Promise<number> => {
    const sinceMs = simulation.events.nowMs;
    await new Promise((resolve) => node.run(() => resolve(node.raft!.close())));
    node.crash(false);
    return simulation.events.nowMs - sinceMs;
  };
  /** Ends all faults, and resolves to the number of values that have left the stack. */
  const removed = async (): Promise<number> => {
    for (const node of simulation.nodes) {
      node.storage.empty();
      if (!node.up) node.start();
    }
    await simulation.until('a leader', () => simulation.leader?.core.termCommitted === true, 20_000);
    await simulation.run(ELECTION_MS / 2);
    return STOCK - (await simulation.settle(auditor.stack('s').size()));
  };
  return { simulation, leader, followers, clientAt, stop, removed };
}

/** Pops until a pop fails. */
async function consume(client: Client, ledger: unknown[]): Promise<string> {
  try {
    for (;;) ledger.push(await client.stack('s').pop());
  } catch (error) {
    return (error as CordwoodError).outcome;
  }
}

for (const nodes of [3, 5])
  t.test(`${nodes} voters stop in any order under a consumer at the last one`, async (t) => {
    // Seeds 6, 16 and 18 stop the successor during its election.
    for (const seed of nodes === 3 ? [1, 2, 3, 4, 6, 9, 16, 18] : [2, 5, 18]) {
      const { simulation, leader, followers, clientAt, stop, removed } = await stocked(seed, {
        nodes,
      });
      const others = [...followers];
      others.splice(seed % nodes, 0, leader);
      const client = clientAt(others.pop()!);
      const ledger: unknown[] = [];
      const outcomes = Promise.all([1, 2, 3].map(() => consume(client, ledger)));
      await simulation.until('values', () => ledger.length > 10 + seed, 5000);
      const stops: Promise<number>[] = [];
      for (const node of others) {
        stops.push(stop(node));
        await simulation.run([0, 1, 4, 30][seed % 4]!);
      }
      await simulation.settle(Promise.all(stops));
      t.strictSame(await simulation.settle(outcomes), Array(3).fill('not_applied'), `seed ${seed}`);
      t.equal(await removed(), ledger.length, `seed ${seed}`);
    }
  });

for (const way of ['stops', 'crashes'])
  t.test(`one follower is full and the other ${way}`, async (t) => {
    const { simulation, leader, followers, clientAt, stop, removed } = await stocked(1);
    const [full, other] = followers;
    const client = clientAt(leader);
    full.storage.fill(MIN_FREE_BYTES / 2);
    await simulation.run(2 * ELECTION_MS);
    if (way === 'stops') await simulation.settle(stop(other));
    else other.crash(false);
    await simulation.run(100);
    t.equal(
      await simulation.settle(client.stack('s').pop()),
      STOCK - 1,
      'a follower that is only nearly full stores pops',
    );

    full.storage.fill(MIN_FREE_BYTES / 8);
    await simulation.run(2 * ELECTION_MS);
    const refusal = {
      code: 'NO_LEADER',
      outcome: 'not_applied',
      message: new RegExp(`full on node ${full.id}`),
    };
    await t.rejects(simulation.settle(client.stack('s').pop()), refusal);
    await t.rejects(simulation.settle(client.stack('s').pop({ idempotencyKey: 'k' })), refusal);
    const unordered = client.command(POP, { isUnordered: true });
    await t.rejects(simulation.settle(unordered), refusal);
    t.match(leader.raft!.explain(), { healthy: false, summary: new RegExp(`full on node ${full.id}`) });
    t.equal(leader.raft!.status().diskFull, false);

    const retried = client.stack('s').pop({ timeoutMs: 30_000 });
    await simulation.run(100);
    other.start();
    t.equal(
      await simulation.settle(retried),
      STOCK - 2,
      'a refused pop runs when the other follower is back',
    );
    t.equal(await removed(), 2);
  });

t.test(
  'a leader that has restarted since the stop of one follower refuses pops when the other stops',
  async (t) => {
    const { simulation, leader, followers, clientAt, stop, removed } = await stocked(1);
    const [first, second] = followers;
    await simulation.settle(stop(first));
    await simulation.settle(stop(leader));
    leader.start();
    await simulation.until('a leader', () => simulation.leader?.core.termCommitted === true, 20_000);
    await simulation.run(3 * ELECTION_MS);
    if (simulation.leader === second) second.run(() => void second.raft!.transferLeadershipTo(leader.id));
    await simulation.until('the restarted node leads', () => simulation.leader === leader, 20_000);
    const ledger: unknown[] = [];
    const client = clientAt(leader);
    const outcomes = Promise.all([1, 2, 3].map(() => consume(client, ledger)));
    await simulation.until('values', () => ledger.length > 10, 5000);
    await simulation.settle(stop(second));
    t.strictSame(await simulation.settle(outcomes), Array(3).fill('not_applied'));
    t.equal(await removed(), ledger.length);
  },
);

t.test('a client that has sent only unordered commands is refused too', async (t) => {
  const { simulation, leader, followers, clientAt, stop, removed } = await stocked(1);
  const client = clientAt(leader);
  await simulation.settle(client.command(POP, { isUnordered: true }));
  followers[0].storage.fill(MIN_FREE_BYTES / 8);
  await simulation.run(2 * ELECTION_MS);
  await simulation.settle(stop(followers[1]));
  const refusal = { code: 'NO_LEADER', outcome: 'not_applied' };
  await t.rejects(simulation.settle(client.command(POP, { isUnordered: true })), refusal);
  t.equal(await removed(), 1);
});

t.test('a command of an older client is not refused, and one that has run gets its response', async (t) => {
  const { simulation, leader, followers, clientAt, stop } = await stocked(1);
  const node = leader.raft!;
  const frames: Uint8Array[] = [];
  const submit = node.submit.bind(node);
  node.submit = (bytes, start, end, sink) => {
    frames.push(Uint8Array.from(bytes.subarray(start, end)));
    submit(bytes, start, end, sink);
  };
  await simulation.settle(clientAt(leader).stack('s').pop());
  await simulation.settle(Promise.all(followers.map(stop)));
  const responsesTo = async (frame: Uint8Array): Promise<Uint8Array> => {
    const out = new ByteWriter();
    leader.run(() => submit(frame, 0, frame.length, { out, flush: () => undefined }));
    await simulation.run(50);
    return out.take();
  };
  const { lastIndex } = leader.core;
  const repeated = await responsesTo(frames.at(-1)!);
  t.equal(decodeValue(repeated.subarray(FRAME_HEADER_BYTES)), STOCK - 1);
  t.equal(leader.core.lastIndex, lastIndex);

  const old = frames.at(-1)!.slice();
  const view = new DataView(old.buffer);
  setSession(view, 0, 0, 0, 0);
  setDistance(view, 0, 0);
  t.equal((await responsesTo(old)).length, 0);
  t.equal(leader.core.lastIndex, lastIndex + 1);
});

t.test('the stop of one node under load waits for no timer', async (t) => {
  for (const role of ['follower', 'leader', 'follower of an older leader']) {
    const features = role.includes('older') ? () => [] : undefined;
    const { simulation, leader, followers, clientAt, stop } = await stocked(1, { features });
    const ledger: unknown[] = [];
    void consume(clientAt(followers[1]), ledger);
    await simulation.until('values', () => ledger.length > 10, 5000);
    t.ok((await simulation.settle(stop(role === 'leader' ? leader : followers[0]))) < 100, role);
  }
});

t.test('a follower whose leader is frozen stops after an election timeout', async (t) => {
  const { simulation, leader, followers, stop } = await stocked(1);
  leader.pause();
  t.ok((await simulation.settle(stop(followers[0]))) < 1.1 * ELECTION_MS);
});

/** Lets a follower return with a backlog that takes it 20 s. */
async function returnLate({ simulation, stop }: Awaited<ReturnType<typeof stocked>>, late: SimNode) {
  await simulation.settle(stop(late));
  const loader = simulation.client();
  for (let n = 0; n < 20; n++) await simulation.settle(loader.stack('ballast').push(new Uint8Array(50_000)));
  simulation.network.faults.add({ affects: (_, to) => to === late.id, bytesPerMs: 50 });
  return () => late.start();
}

const KEEPS_LOG = {
  options: {
    electionTimeoutMs: ELECTION_MS,
    heartbeatMs: 100,
    minFreeBytes: MIN_FREE_BYTES,
    snapshotLogBytes: 64 << 20,
  },
};

for (const way of [
  'the other follower stops',
  'the leader stops',
  'the other disk is full',
  'it returns after the stop',
])
  t.test(`a follower is catching up, and ${way}`, async (t) => {
    const cluster = await stocked(1, KEEPS_LOG);
    const { simulation, leader, followers, clientAt, stop, removed } = cluster;
    const [late, other] = followers;
    const start = await returnLate(cluster, late);
    const [stays, leaves] = way === 'the leader stops' ? [other, leader] : [leader, other];
    const client = clientAt(stays);
    const ledger: unknown[] = [await simulation.settle(client.stack('s').pop())];
    if (way !== 'it returns after the stop') start();
    await simulation.run(ELECTION_MS);
    if (way === 'the other disk is full') {
      other.storage.fill(MIN_FREE_BYTES / 8);
      await simulation.run(2 * ELECTION_MS);
    }
    const outcomes = new Set<string>();
    const consumers = [1, 2, 3].map(async () => {
      for (let n = 0; n < 4; n++) outcomes.add(await consume(client, ledger));
    });
    await simulation.run(20);
    if (way !== 'the other disk is full') await simulation.settle(stop(leaves));
    if (way === 'it returns after the stop') await simulation.run(3 * ELECTION_MS).then(start);
    await simulation.settle(Promise.all(consumers));
    t.strictSame([...outcomes], ['not_applied']);
    await t.rejects(simulation.settle(client.stack('s').pop()), {
      message: new RegExp(`until node ${late.id} can catch up`),
    });
    ledger.push(await simulation.settle(client.stack('s').pop({ timeoutMs: 60_000 })));
    t.equal(await removed(), ledger.length);
  });

t.test('a follower that lags a little causes no refusal during a stop', async (t) => {
  const { refuseRun } = Replies.prototype as { refuseRun: Replies['refuseRun'] };
  const refusals: string[] = [];
  Replies.prototype.refuseRun = function (...run) {
    refusals.push(run[5]);
    refuseRun.apply(this, run);
  };
  t.teardown(() => void (Replies.prototype.refuseRun = refuseRun));
  for (const role of ['follower', 'leader']) {
    const { simulation, leader, followers, clientAt, stop } = await stocked(1);
    const [slow, other] = followers;
    simulation.network.faults.add({ affects: (_, to) => to === slow.id, delayMs: 40 });
    const [stays, leaves] = role === 'leader' ? [other, leader] : [leader, other];
    const ledger: unknown[] = [];
    void consume(clientAt(stays), ledger);
    await simulation.until('values', () => ledger.length > 100, 5000);
    t.ok(slow.core.lastIndex < leader.core.commitIndex, 'it lacks committed entries');
    t.ok((await simulation.settle(stop(leaves))) < 100, role);
    const before = ledger.length;
    await simulation.until('more values', () => ledger.length > before + 10, 5000);
    t.strictSame(
      refusals.filter((message) => message.includes('refuses writes')),
      [],
      role,
    );
  }
});

t.test('pops that wait for a stopped majority lose no value, whenever it returns', async (t) => {
  for (const seed of [1, 2, 3]) {
    const { simulation, leader, followers, clientAt, stop, removed } = await stocked(seed);
    const client = clientAt(leader);
    const ledger: unknown[] = [await simulation.settle(client.stack('s').pop())];
    await simulation.settle(Promise.all(followers.map(stop)));
    simulation.network.faults.add({ affects: (from, to) => from < 1000 && to < 1000, delayMs: 60 });
    const pops: Promise<unknown>[] = [];
    for (let ms = 0; ms < 5000; ms += 20) {
      if (ms === 2500) followers[0].start();
      const pop = client.stack('s').pop(seed === 3 ? { waitMs: 1 } : undefined);
      pops.push(
        pop.then(
          (value) => {
            if (value !== undefined) ledger.push(value);
          },
          (error: unknown) => (error as CordwoodError).outcome,
        ),
      );
      await simulation.run(20);
    }
    t.strictSame(
      [...new Set(await simulation.settle(Promise.all(pops)))],
      ['not_applied', undefined],
      `seed ${seed}`,
    );
    t.equal(await removed(), ledger.length, `seed ${seed}`);
  }
});
