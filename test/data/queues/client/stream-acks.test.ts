// @shares-process
// At moderate rates, the ack of a job shares the entry of the next one, unless something waits for it.
import { setImmediate as nextTurn } from 'node:timers/promises';
import t, { type Test } from '../../../support/tap.ts';
import { builtInMachine } from '../../../../lib/built-in/machine.ts';
import type { PushOptions } from '../../../../lib/client.ts';
import { SimulatedCluster } from '../../../support/cluster/simulated-cluster.ts';

const GAP_MS = 5;

/** A worker with ten slots, and a producer with a client of its own. */
async function start(t: Test, settings: { maxTaken?: number } = {}) {
  const options = { snapshotLogBytes: 1 << 30 };
  const machines = new Map<number, ReturnType<typeof builtInMachine>>();
  const machine = (id: number) => machines.set(id, builtInMachine()).get(id)!;
  const simulation = await SimulatedCluster.start({
    nodes: 1,
    machine,
    options,
    conditions: { minDelayMs: 0.1, maxDelayMs: 0.2, minDiskMs: 0.3, maxDiskMs: 0.5 },
  });
  const { core, id } = simulation.leader!;
  const [producer, client] = [simulation.client().queue<number>('q'), simulation.client()];
  const own = client.queue<number>('q');
  const stop = new AbortController();
  t.teardown(() => stop.abort());
  void producer.set(settings);
  await simulation.run(100);
  /** How long each job has waited for its handler. */
  const waitsMs: number[] = [];
  const handler = ({ value }: { value: number }): void => void waitsMs.push(simulation.nowMs - value);
  const working = own.work(handler, { concurrency: 10, signal: stop.signal });
  await simulation.run(100);
  /** Returns the number of entries for each job. */
  const stream = async (count: number, how?: PushOptions, gapMs = GAP_MS): Promise<number> => {
    const before = core.lastIndex;
    for (let i = 0; i < count; i++) {
      void producer.push(simulation.nowMs, how);
      // The call leaves in a microtask, and no virtual time may pass before that.
      await Promise.resolve();
      await simulation.run(gapMs);
    }
    return (core.lastIndex - before) / count;
  };
  const taken = (): number => machines.get(id)!.counts!()['queue_taken_jobs']!;
  await stream(20);
  return { simulation, client, own, stop, working, waitsMs, stream, taken };
}

t.test('a job of a stream costs one entry, and the last ack follows automatically', async (t) => {
  const { simulation, stream, taken, waitsMs } = await start(t);
  const entries = await stream(50);
  t.ok(entries < 1.1, `${entries} entries`);
  t.equal(waitsMs.length, 70);
  t.ok(Math.max(...waitsMs.slice(20)) < 2, 'each has had one commit before its handler');
  t.equal(taken(), 1);
  await simulation.run(10);
  t.equal(taken(), 0);
});

t.test('acks leave at once for rare jobs, results and groups', async (t) => {
  const { stream, taken } = await start(t);
  for (const how of [{ keepResultMs: 1000 }, { group: 'g' }]) {
    await stream(3, how);
    t.equal(taken(), 0);
  }
  await stream(1, undefined, 50);
  await stream(1);
  t.equal(taken(), 0);
});

t.test('a push of the same key does not overtake the ack', async (t) => {
  const { own, simulation, stream, taken, waitsMs } = await start(t);
  await stream(1, { key: 'k' }, 3);
  t.strictSame([waitsMs.length, taken()], [21, 1]);
  void own.push(simulation.nowMs, { key: 'k' });
  await simulation.run(50);
  t.equal(waitsMs.length, 22);
});

for (const end of ['stop', 'close'] as const)
  t.test(`a ${end} sends the ack at once`, async (t) => {
    const { client, simulation, stop, stream, taken, working } = await start(t);
    await stream(1, undefined, 2);
    t.equal(taken(), 1);
    if (end === 'stop') stop.abort();
    else void client.close();
    await nextTurn();
    await simulation.run(2);
    t.equal(taken(), 0);
    await working;
  });

t.test('no job waits for an ack under maxTaken', async (t) => {
  const { stream, waitsMs } = await start(t, { maxTaken: 1 });
  await stream(80);
  t.equal(waitsMs.length, 100);
  const longestMs = Math.max(...waitsMs.slice(1));
  t.ok(longestMs < 2, `${longestMs} ms`);
});
