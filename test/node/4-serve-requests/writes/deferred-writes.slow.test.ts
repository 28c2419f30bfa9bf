// @shares-process
// In a stream of jobs, a worker's takes wait at the leader, and nothing else changes for it.
import t, { type Test } from '../../../support/tap.ts';
import type { Client } from '../../../../lib/client.ts';
import { QueueOp } from '../../../../lib/data/queues/operations.ts';
import { clientAddressOf } from '../../../../lib/testing/cluster/sim-network.ts';
import { encodeAdminRequest, encodeCommand, setFlags } from '../../../../protocol/client/client-codec.ts';
import { DEFERRABLE, Status } from '../../../../protocol/constants.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { Caller } from '../../support/caller.ts';
import { SimulatedCluster } from '../../../support/cluster/simulated-cluster.ts';

const GAP_MS = 5;
/** A message takes 0.5 ms and a sync 0.1, so a commit takes 1.1 ms, and so does a call that is answered. */
const CONDITIONS = { minDelayMs: 0.5, maxDelayMs: 0.5, minDiskMs: 0.1, maxDiskMs: 0.1 };

async function start(t: Test) {
  const options = { snapshotLogBytes: 1 << 30 };
  const simulation = await SimulatedCluster.start({ options, conditions: CONDITIONS });
  const leader = simulation.leader!;
  const producer = simulation.client();
  void producer.queue('q').set({});
  await simulation.run(200);
  const stop = new AbortController();
  t.teardown(() => stop.abort());
  const handled: { worker: string; id: number; waitedMs: number }[] = [];
  const work = async (
    worker: string,
    client: Client = simulation.client(),
    concurrency = 10,
  ): Promise<void> => {
    const handle = ({ id, value }: { id: number; value: number }): void =>
      void handled.push({ worker, id, waitedMs: simulation.nowMs - value });
    void client.queue<number>('q').work(handle, { concurrency, signal: stop.signal });
    await simulation.run(100);
  };
  /** Returns the number of entries for each job, and the median time until its handler. */
  const stream = async (count: number): Promise<{ entries: number; medianMs: number }> => {
    const before = simulation.leader!.core.lastIndex;
    for (let i = 0; i < count; i++) {
      void producer.queue('q').push(simulation.nowMs);
      await Promise.resolve();
      await simulation.run(GAP_MS);
    }
    const waits = handled.slice(-count).map(({ waitedMs }) => waitedMs);
    const entries = (simulation.leader!.core.lastIndex - before) / count;
    return { entries, medianMs: waits.sort((a, b) => a - b)[count >> 1]! };
  };
  /** Returns a connection without a client's logic. `send` returns a function that tells the status of the answer. */
  const bare = (node = leader) => {
    const caller = new Caller(node.raft!);
    const send = (command: unknown[], flags = 0): (() => number | undefined) => {
      let status: number | undefined;
      node.run(() => {
        const answer = caller.send((out, id) => {
          const at = out.position;
          encodeCommand(out, id, 0, 0, 0, encodeValue(command));
          setFlags(out.buffer, at, flags);
        });
        void answer.then((given) => (status = given.status));
      });
      return () => status;
    };
    const wait = { op: 'waitToTake', command: encodeValue([QueueOp.take, 'q']), waitMs: 60_000, ticket: 't' };
    return {
      send,
      wait: () => node.run(() => void caller.send((out, id) => encodeAdminRequest(out, id, wait))),
      leave: () => node.run(() => node.raft!.detach(caller)),
    };
  };
  return { simulation, leader, producer, stop, handled, work, stream, bare };
}

for (const isShared of [false, true])
  t.test(
    `a job costs one entry and no call, ${isShared ? "in the producer's client" : 'elsewhere'}`,
    async (t) => {
      const { producer, work, stream } = await start(t);
      await work('a', isShared ? producer : undefined);
      const called = await stream(1);
      await stream(20);
      const { entries, medianMs } = await stream(60);
      t.ok(entries < 1.1, `${entries} entries`);
      t.ok(medianMs < called.medianMs - 0.9, `${medianMs} ms instead of ${called.medianMs}`);
    },
  );

t.test('a new worker gets its share beside one whose takes wait', async (t) => {
  const { handled, work, stream } = await start(t);
  await work('a');
  await stream(40);
  void work('b');
  await stream(100);
  const share = handled.slice(-60).filter(({ worker }) => worker === 'b').length;
  t.ok(share >= 27 && share <= 33, `${share} of 60`);
});

t.test('each job of a stream runs once when the leader is killed', async (t) => {
  const { simulation, leader, handled, work, stream } = await start(t);
  await work('a');
  await stream(40);
  leader.crash(false);
  await simulation.untilLeader();
  await stream(40);
  await simulation.run(1000);
  t.equal(new Set(handled.map(({ id }) => id)).size, 80);
  t.equal(handled.length, 80);
});

t.test('a drain waits neither for a worker in a stream nor for an idle one', async (t) => {
  const { simulation, producer, work, stream } = await start(t);
  await work('a', producer);
  for (const jobs of [0, 40, 41]) {
    await stream(jobs);
    let isDrained = false;
    void producer.drain().then(() => (isDrained = true));
    await simulation.run(100);
    t.ok(isDrained);
  }
});

for (const jobs of [40, 41])
  t.test(`a job that is pushed after a stop is left for another worker, after ${jobs}`, async (t) => {
    const { simulation, producer, stop, handled, work, stream } = await start(t);
    await work('a', producer);
    await stream(jobs);
    stop.abort();
    void producer.queue('q').push(simulation.nowMs);
    await simulation.run(20);
    let left: unknown;
    void producer
      .queue('q')
      .take()
      .then((job) => (left = job?.tries ?? null));
    await simulation.until('the answer to the take', () => left !== undefined, 100);
    t.strictSame([handled.length, left], [jobs, 1]);
  });

t.test('a take waits only for a moment, so a worker that has frozen gets no job after it', async (t) => {
  const { simulation, bare } = await start(t);
  const frozen = bare();
  frozen.wait();
  const take = frozen.send([QueueOp.take, 'q', null, 'w', null, true], DEFERRABLE);
  const ofAnyJob = frozen.send([QueueOp.take, 'q'], DEFERRABLE);
  await simulation.run(55);
  t.equal(ofAnyJob(), Status.empty);
  await simulation.run(35);
  t.equal(take(), undefined);
  await simulation.run(20);
  t.equal(take(), Status.empty);
});

t.test('the take of a client that has gone gets nothing', async (t) => {
  const { simulation, bare, producer, handled, work } = await start(t);
  const gone = bare();
  gone.wait();
  gone.send([QueueOp.take, 'q'], DEFERRABLE);
  await simulation.run(5);
  gone.leave();
  void producer.queue('q').push(simulation.nowMs);
  await work('a');
  t.equal(handled.length, 1);
});

t.test('behind a follower, it gets nothing once the leader has heard that its client has gone', async (t) => {
  const { simulation, leader, bare, producer, handled, work } = await start(t);
  const gone = bare(simulation.nodes.find((node) => node !== leader));
  gone.wait();
  await simulation.run(5);
  const take = gone.send([QueueOp.take, 'q', null, 'w', null, true], DEFERRABLE);
  await simulation.run(10);
  t.equal(take(), undefined);
  gone.leave();
  await simulation.run(CONDITIONS.maxDelayMs);
  void producer.queue('q').push(simulation.nowMs);
  await work('a');
  t.equal(handled.length, 1);
});

t.test('another command waits for the next write, and stays before it', async (t) => {
  const { simulation, leader, bare } = await start(t);
  const { send } = bare();
  const before = leader.core.lastIndex;
  const push = send([QueueOp.push, 'q', 1], DEFERRABLE);
  await simulation.run(5);
  t.strictSame([push(), leader.core.lastIndex], [undefined, before]);
  const take = send([QueueOp.take, 'q']);
  await simulation.run(5);
  t.strictSame([push(), take(), leader.core.lastIndex], [Status.ok, Status.ok, before + 1]);
  const alone = send([QueueOp.push, 'q', 2], DEFERRABLE);
  await simulation.run(15);
  t.equal(alone(), Status.ok);
});

t.test('a take waits behind a follower too, but not at a node that no longer leads', async (t) => {
  const { simulation, leader, bare } = await start(t);
  const direct = bare();
  direct.wait();
  const follower = simulation.nodes.find((node) => node !== leader)!;
  const behind = bare(follower);
  const forwarded = behind.send([QueueOp.take, 'q'], DEFERRABLE);
  const other = behind.send([QueueOp.push, 'other', 1]);
  const held = direct.send([QueueOp.take, 'q'], DEFERRABLE);
  await simulation.run(5);
  t.strictSame([forwarded(), held(), other()], [undefined, undefined, Status.ok]);
  leader.run(() => void leader.raft!.transferLeadershipTo(follower.id));
  await simulation.run(20);
  t.not(held(), undefined);
  t.not(forwarded(), undefined);
});

t.test('a take whose follower has died gets nothing', async (t) => {
  const { simulation, leader, handled, work, stream } = await start(t);
  const follower = simulation.nodes.find((node) => node !== leader)!;
  await work('a', simulation.client({ addresses: [clientAddressOf(follower.id)], preferLeader: false }));
  await stream(5);
  await simulation.run(15);
  // Its client is the second, and could ask another node for the answer.
  for (const { id } of simulation.nodes) simulation.network.cut(1002, id);
  follower.crash(false);
  await simulation.run(5);
  await stream(1);
  await work('b');
  t.equal(handled[5]?.worker, 'b');
});

t.test('a take does not hold up the window of its session', async (t) => {
  const { simulation, producer, work, stream } = await start(t);
  await work('a', producer);
  await stream(5);
  await simulation.run(15);
  const before = producer.outstanding;
  for (let i = 0; i < 200; i++) void producer.counter('c').add();
  await simulation.run(10);
  t.equal(producer.outstanding, before - 1);
});

for (const isShared of [false, true])
  t.test(
    `no job lies waiting beside idle workers ${isShared ? 'of one client' : 'on all nodes'}`,
    async (t) => {
      const { simulation, producer, handled, work } = await start(t);
      Object.assign(simulation.conditions, { minDelayMs: 0.1, maxDiskMs: 0.5 });
      for (const { id } of simulation.nodes) {
        const own = simulation.clientAt(id);
        await work(`${id}`, isShared ? producer : own, id);
      }
      for (let i = 0; i < 120; i++) {
        void producer.queue('q').push(simulation.nowMs);
        await Promise.resolve();
        // The long pauses end at about the time at which the leader gives up a take.
        await simulation.run(simulation.random.between(0, 6) + (i % 5 === 4 ? 92 : 0));
      }
      t.equal(handled.length, 120);
      const longestMs = Math.max(...handled.map(({ waitedMs }) => waitedMs));
      t.ok(longestMs < 12, `${longestMs} ms`);
    },
  );

t.test('a job with one run does not go to a worker that was cut off after its last job', async (t) => {
  const { simulation, producer, handled, work, stream } = await start(t);
  await work('a');
  await stream(5);
  await simulation.run(15);
  for (const { id } of simulation.nodes) simulation.network.cut(1002, id);
  void producer.queue('q').push(simulation.nowMs, { maxRuns: 1 });
  await simulation.run(5);
  await work('b');
  await simulation.run(1000);
  t.equal(handled[5]?.worker, 'b');
});

for (const concurrency of [1, 2, 10])
  t.test(`such jobs do not wait in a stream of others, with ${concurrency} slots`, async (t) => {
    const { simulation, producer, handled, work } = await start(t);
    await work('a', undefined, concurrency);
    for (let i = 0; i < 100; i++) {
      void producer.queue('q').push(simulation.nowMs, i % 3 === 0 ? { maxRuns: 1 } : {});
      await Promise.resolve();
      await simulation.run(simulation.random.between(2, 12) + (i % 10 === 9 ? 40 : 0));
    }
    const longestMs = Math.max(...handled.map(({ waitedMs }) => waitedMs));
    t.ok(handled.length === 100 && longestMs < 15, `${handled.length} jobs, ${longestMs} ms`);
  });
