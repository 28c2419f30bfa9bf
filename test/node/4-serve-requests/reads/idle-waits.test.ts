// @shares-process
// A change makes a node check only the waiting queries that it concerns, and none of them misses its answer for that.
import t, { type Test } from '../../../support/tap.ts';
import { builtInMachine } from '../../../../lib/built-in/machine.ts';
import { MapPart } from '../../../../lib/data/maps/state/map-part.ts';
import { combine } from '../../../../lib/machine/combined/combine.ts';
import type { StateMachine } from '../../../../lib/machine/state-machine.ts';
import { SimulatedCluster } from '../../../support/cluster/simulated-cluster.ts';

const IDLE = 20;
const TTL = { ttlMs: 600_000 };

async function start(t: Test, newMachine: () => StateMachine = builtInMachine) {
  let checks = 0;
  const machine = (): StateMachine => {
    const counted = newMachine();
    const waitMs = counted.waitMs!.bind(counted);
    counted.waitMs = (...query) => (checks++, waitMs(...query));
    return counted;
  };
  // A snapshot also sends idle watchers their position, which would hide whether the history does.
  const simulation = await SimulatedCluster.start({
    nodes: 1,
    machine,
    options: { snapshotLogBytes: 1 << 30 },
    callLimitMs: 1000,
  });
  const stop = new AbortController();
  t.teardown(() => stop.abort());
  return {
    simulation,
    client: simulation.client(),
    signal: stop.signal,
    /** Returns how often queries are checked because of a call. */
    async checksOf(call: () => Promise<unknown>): Promise<number> {
      await simulation.run(100);
      checks = 0;
      await simulation.settle(call());
      await simulation.run(50);
      return checks;
    },
  };
}

function many<T>(make: (n: number) => Promise<T>): Promise<T>[] {
  const all = Array.from({ length: IDLE }, (_, n) => make(n));
  for (const one of all) one.catch(() => undefined);
  return all;
}

t.test('a change of a map checks the watchers of its prefixes', async (t) => {
  const { simulation, client, signal, checksOf } = await start(t);
  const map = client.map('m');
  await simulation.settle(map.put('first', 0));
  const long = 'k'.repeat(40);
  void many((n) => client.map(`other ${n}`).watch('', { signal }).next());
  const ofKeys = many((n) => map.watch(`${long}/${n}/`, { signal }).next());
  const ofAll = ['', 'k', long].map((prefix) => map.watch(prefix, { signal }).next());
  t.equal(await checksOf(() => client.map('busy').put('k', 1)), 0);
  t.equal(await checksOf(() => map.put(`${long}/7/a`, 1, { ttlMs: 6000 })), 4);
  for (const watch of [...ofAll, ofKeys[7]!])
    t.hasStrict(await simulation.settle(watch), { value: { value: 1 } });
  t.equal(await checksOf(() => map.put('first', 1)), 0);
});

t.test('a watcher that no change concerns keeps up with the history', async (t) => {
  const parts = (): MapPart[] => [new MapPart({ recentBytes: 200_000 })];
  const { simulation, client, signal, checksOf } = await start(t, () =>
    combine({ name: 'm', parts: parts() }),
  );
  const map = client.map('m');
  await simulation.settle(map.put('first', 0));
  const positions: number[] = [];
  const watching = (async () => {
    for await (const event of map.watch('quiet', { signal, progress: true })) {
      if (event.type !== 'progress') return event.key;
      positions.push(event.revision);
    }
    return null;
  })();
  const puts = 200;
  const checks = await checksOf(async () => {
    for (let i = 0; i < 4; i++) await map.put('busy', 'x'.repeat(3000));
  });
  t.equal(checks, 0);
  for (let i = 0; i < puts; i++) await simulation.settle(map.put('busy', 'x'.repeat(3000)));
  t.ok(positions.length >= 3 && positions.length < puts / 10, `${positions.length} new positions`);
  await simulation.settle(map.put('quiet', 1));
  t.equal(await simulation.settle(watching), 'quiet');
});

t.test('a change of a lock checks the client whose turn it is', async (t) => {
  const { simulation, client, signal, checksOf } = await start(t);
  await simulation.settle(Promise.all(many((n) => client.lock(`other ${n}`).acquire(TTL))));
  void many((n) => client.lock(`other ${n}`).acquire({ ...TTL, signal }));
  const lock = client.lock('l');
  let held = await simulation.settle(lock.acquire(TTL));
  const line = many(() => lock.acquire({ ...TTL, signal }));
  t.equal(await checksOf(async () => (await client.lock('free').acquire(TTL)).release()), 0);
  for (const next of line.slice(0, 3)) {
    t.equal(await checksOf(() => held.release()), 1);
    held = await simulation.settle(next);
  }
});

t.test('a change of a job checks those who wait for that job', async (t) => {
  const { simulation, client, signal, checksOf } = await start(t);
  const queue = client.queue('q');
  const ids = await simulation.settle(Promise.all(many((n) => queue.push(n, { keepResultMs: 60_000 }))));
  const results = many((n) => queue.result(ids[n]!, { signal }));
  t.equal(await checksOf(() => queue.push('more')), 0);
  t.equal(await checksOf(async () => (await queue.take())!.finish('done')), 2);
  t.equal(await simulation.settle(results[0]!), 'done');
  await simulation.settle(queue.drop());
  await t.rejects(simulation.settle(results[1]!), { code: 'NOT_FOUND' });
});

t.test('monitoring counts a worker once, whether it waits, has jobs, or both', async (t) => {
  const { simulation, client, signal } = await start(t);
  const queue = client.queue('q');
  const ends: (() => void)[] = [];
  const workers = async (): Promise<[number | undefined, number]> => {
    // The list is kept for a while.
    await simulation.run(3000);
    const [only] = (await simulation.settle(client.admin.work())).queues;
    return [only!.workers, only!.jobs.taken];
  };
  await simulation.settle(queue.set({ leaseMs: 600_000 }));
  for (const concurrency of [4, 6])
    void simulation
      .client()
      .queue('q')
      .work(() => new Promise<void>((end) => ends.push(end)), { concurrency, signal });
  t.strictSame(await workers(), [2, 0]);
  await simulation.settle(queue.pushMany([1, 2]));
  t.strictSame(await workers(), [2, 2]);
  await simulation.settle(queue.pushMany(Array.from({ length: 9 }, (_, n) => n)));
  t.strictSame(await workers(), [2, 10]);
  const rest = client.queue('q').take();
  await simulation.settle(rest);
  t.strictSame(await workers(), [3, 11]);
  await simulation.settle((await rest)!.ack());
  for (const end of ends) end();
  t.strictSame(await workers(), [2, 0]);
});
