// @shares-process
// A waiting worker gets its job from the entry of the push, and nothing else changes for it.
import t, { type Test } from '../../../support/tap.ts';
import { builtInMachine } from '../../../../lib/built-in/machine.ts';
import { opOf } from '../../../../lib/bytes/msgpack-in-place.ts';
import type { Job, JobQueue, WorkOptions } from '../../../../lib/client.ts';
import { QueueOp } from '../../../../lib/data/queues/operations.ts';
import { EarlyCalls } from '../../../../lib/node/4-serve-requests/writes/early-calls.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { encodeAdminRequest, encodeCommand } from '../../../../protocol/client/client-codec.ts';
import { RECORD_HEADER_BYTES } from '../../../../protocol/constants.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { IN_NAMESPACE_OP } from '../../../../protocol/namespaces.ts';
import { Caller } from '../../support/caller.ts';
import { SimulatedCluster } from '../../../support/cluster/simulated-cluster.ts';

/** Three nodes whose disks are slower than their network, as real ones are. */
async function start(t: Test) {
  const calls = { stock: 0, waitMs: 0, takes: 0 };
  const counted = (id: number): ReturnType<typeof builtInMachine> => {
    const machine = builtInMachine();
    const [stock, waitMs] = [machine.stock!.bind(machine), machine.waitMs!.bind(machine)];
    machine.stock = (...command) => (calls.stock++, stock(...command));
    machine.waitMs = (...query) => (calls.waitMs++, waitMs(...query));
    const apply = machine.apply.bind(machine);
    machine.apply = (bytes, start, end, ...rest) => {
      const op = opOf(bytes, start, end);
      if (id === simulation.leader?.id && (op === QueueOp.take || op === QueueOp.takeMany)) calls.takes++;
      return apply(bytes, start, end, ...rest);
    };
    return machine;
  };
  const simulation: SimulatedCluster = await SimulatedCluster.start({
    machine: counted,
    conditions: { minDelayMs: 0.1, maxDelayMs: 0.2, minDiskMs: 2, maxDiskMs: 3 },
  });
  const leader = simulation.leader!;
  const stop = new AbortController();
  t.teardown(() => stop.abort());
  const done = async <T>(promise: Promise<T>): Promise<T> => {
    await simulation.resultOrCode(promise, 5000);
    await simulation.run(60);
    return promise;
  };
  const queue = simulation.client().queue('q');
  await done(queue.set({}));
  const started: Job[] = [];
  return {
    simulation,
    leader,
    queue,
    calls,
    started,
    done,
    signal: stop.signal,
    /** Starts a worker whose jobs never end. */
    async work(own: JobQueue, options: WorkOptions = {}): Promise<void> {
      void own.work((job) => new Promise(() => started.push(job)), { ...options, signal: stop.signal });
      await simulation.run(100);
    },
    /** Returns how many entries and how many takes follow from a call. */
    async costOf(call: () => Promise<unknown>): Promise<[number, number]> {
      const read = (): number[] => [leader.core.commitIndex, calls.takes];
      const before = read();
      await done(call());
      return read().map((now, i) => now - before[i]!) as [number, number];
    },
    /** Begins a wait whose client never takes anything. Returns whether it was called. */
    async frozen(command: unknown[]): Promise<() => boolean> {
      let isCalled = false;
      const wait = {
        op: 'waitToTake',
        command: encodeValue(command),
        waitMs: 60_000,
        ticket: `${simulation.nowMs}`,
      };
      leader.run(() => {
        const answer = new Caller(leader.raft!).send((out, id) => encodeAdminRequest(out, id, wait));
        void answer.then(() => (isCalled = true));
      });
      await simulation.run(10);
      return () => isCalled;
    },
  };
}

t.test('push and take share an entry, and workers have their turns in order', async (t) => {
  const { simulation, queue, work, costOf, started } = await start(t);
  const order: string[] = [];
  for (const name of ['a', 'b']) {
    const own = simulation.client().queue('q');
    await work(own, { leaseMs: name === 'a' ? 40_000 : 50_000, concurrency: 2 });
  }
  for (let i = 0; i < 4; i++) {
    t.strictSame(await costOf(() => queue.push(i)), [1, 1]);
    order.push(`${String(started[i]!.value)} ${started[i]!.leaseMs}`);
  }
  t.strictSame(order, ['0 40000', '1 50000', '2 40000', '3 50000']);
});

t.test('an idle worker fills all its slots with one command', async (t) => {
  const { simulation, leader, queue, work, costOf, started } = await start(t);
  await costOf(() => queue.push(0));
  await work(simulation.client().queue('q'), { concurrency: 50 });
  t.equal(leader.raft!.metrics().takers, 1);
  t.strictSame(await costOf(() => queue.pushMany(Array.from({ length: 60 }, (_, i) => i + 1))), [1, 1]);
  t.strictSame(
    started.map(({ value }) => value),
    Array.from({ length: 50 }, (_, i) => i),
  );
  t.equal(leader.raft!.metrics().takers, 0, 'a full worker does not wait');
});

t.test('a frozen worker gets nothing, and costs the job no attempt', async (t) => {
  const { simulation, queue, work, done, frozen, started } = await start(t);
  const isCalled = await frozen([QueueOp.take, 'q']);
  await work(simulation.client().queue('q'));
  await done(queue.push('once', { maxTries: 1 }));
  t.ok(isCalled());
  t.hasStrict(started, [{ value: 'once', tries: 1 }]);
});

t.test('nobody is called for a job that cannot be taken', async (t) => {
  const { simulation, queue, work, done, costOf, started } = await start(t);
  await work(simulation.client().queue('q'), { concurrency: 5 });
  t.strictSame(await costOf(() => queue.push('later', { delayMs: 600_000, key: 'k' })), [1, 0]);
  t.strictSame(await costOf(() => queue.push('same key', { key: 'k' })), [1, 0]);
  await done(queue.pause());
  t.strictSame(await costOf(() => queue.push('paused')), [1, 0]);
  await done(queue.set({ maxTaken: 1 }));
  await done(queue.resume());
  t.strictSame(await costOf(() => queue.push('over the limit')), [1, 0]);
  t.strictSame(
    started.map(({ value }) => value),
    ['paused'],
  );
});

t.test('a call in vain breaks no limit, and the next job comes at once', async (t) => {
  for (const limit of [{ groupMaxTaken: 1 }, { groupPerMinute: 1 }]) {
    const { simulation, queue, work, done, started } = await start(t);
    await done(queue.set(limit));
    await work(simulation.client().queue('q'), { concurrency: 5 });
    for (const group of ['a', 'a', 'a', 'b']) await done(queue.push(group, { group }));
    t.strictSame(
      started.map(({ value }) => value),
      ['a', 'b'],
    );
  }
});

t.test('a push calls no worker of another namespace', async (t) => {
  const { simulation, leader, queue, done, frozen } = await start(t);
  const [isA, isB] = [
    await frozen([IN_NAMESPACE_OP, 'a', [QueueOp.take, 'q']]),
    await frozen([IN_NAMESPACE_OP, 'b', [QueueOp.take, 'q']]),
  ];
  await done(queue.push(1));
  t.strictSame([isA(), isB()], [false, false]);
  // Its delay ends in a tick, which must touch the topic of this namespace.
  leader.run(() => void new Caller(leader.raft!).command(IN_NAMESPACE_OP, 'b', [QueueOp.push, 'q', 1, 30]));
  await simulation.run(100);
  t.strictSame([isA(), isB()], [false, true]);
});

t.test('batches wait ever more rarely for workers that never come in time', async (t) => {
  const out = new ByteWriter(128).bytes(new Uint8Array(RECORD_HEADER_BYTES));
  encodeCommand(out, 1, 0, 0, 0, encodeValue([QueueOp.push, 'q', 1]));
  const batch = { slab: { bytes: out.buffer }, offset: 0, bodyBytes: out.position - RECORD_HEADER_BYTES };
  const pipeline = { batcher: { open: {}, queuedCommands: 1 }, holdUntilMs: 0, lastCommitMs: 2 };
  const earlyCalls = new EarlyCalls({
    pipeline,
    state: { topicOf: () => 1, stock: () => null, supplies: () => 1 },
    waiters: { count: 1, has: () => true, callEarly: () => 1 },
    core: { role: 'leader' },
    admission: { deferred: { turn: () => undefined } },
  } as never);
  const held: number[] = [];
  for (let i = 0; i < 40; i++) {
    pipeline.batcher.open = { ...batch, runs: [] };
    earlyCalls.turn(100 * i);
    if (pipeline.holdUntilMs > 0) held.push(pipeline.holdUntilMs);
  }
  t.strictSame(held, [2, 102, 302, 702, 1502, 3102]);
});

t.test('idle workers, pops, watchers and other waits are not checked when a queue changes', async (t) => {
  const { simulation, queue, calls, done, signal } = await start(t);
  const client = simulation.client();
  for (let i = 0; i < 50; i++) void client.queue(`idle ${i}`).work(() => undefined, { signal });
  const lock = await done(client.lock('l').acquire({ ttlMs: 600_000 }));
  const others = [
    client.stack('s').pop({ waitMs: 60_000 }),
    client.map('m').watch('', { signal }).next(),
    simulation
      .client()
      .lock('l')
      .acquire({ ttlMs: 600_000 })
      .then((held) => held.release()),
  ];
  const slow = client.queue('slow');
  const id = await done(slow.push(0, { keepResultMs: 60_000 }));
  const results = Array.from({ length: 50 }, () => slow.result(id));
  await simulation.run(200);
  calls.stock = calls.waitMs = 0;
  for (let i = 0; i < 5; i++) await done(queue.push(i));
  t.hasStrict(calls, { stock: 0, waitMs: 0 });
  await done((await done(slow.take()))!.finish('done'));
  t.strictSame(new Set(await done(Promise.all(results))), new Set(['done']));
  await done(Promise.all([client.stack('s').push(1), client.map('m').put('k', 2), lock.release()]));
  t.hasStrict(await done(Promise.all(others)), [1, { value: { value: 2 } }, true]);
});
