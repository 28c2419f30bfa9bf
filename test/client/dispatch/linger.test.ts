// @shares-process
// The commands of a steady stream share entries, and callers that wait for answers are not slowed down by that.
import t from '../../support/tap.ts';
import type { ClientOptions, CordwoodError } from '../../../lib/client.ts';
import { SimulatedCluster, stacksOnly } from '../../support/cluster/simulated-cluster.ts';

async function start(settings: Partial<ClientOptions> = {}) {
  const options = { snapshotLogBytes: 1 << 30 };
  const simulation = await SimulatedCluster.start({
    nodes: 1,
    machine: stacksOnly,
    options,
    conditions: { minDelayMs: 0.1, maxDelayMs: 0.2, minDiskMs: 0.7, maxDiskMs: 0.9 },
  });
  const { core } = simulation.leader!;
  const lingering: object = { lingerMs: 2, ...settings };
  const client = simulation.client(lingering);
  const waitsMs: number[] = [];
  const push = async (): Promise<void> => {
    const sentMs = simulation.nowMs;
    await client.stack('s').push(1);
    waitsMs.push(simulation.nowMs - sentMs);
  };
  /** Lets microtasks run between any two events. */
  const run = async (ms: number): Promise<void> => {
    for (let step = 0; step < 4 * ms; step++) {
      await Promise.resolve();
      await simulation.run(0.25);
    }
  };
  /** Returns the number of entries for each call. */
  const stream = async (count: number, call = push): Promise<number> => {
    const before = core.lastIndex;
    waitsMs.length = 0;
    for (let i = 0; i < count; i++) {
      call().catch(() => undefined);
      await run(1);
    }
    return (core.lastIndex - before) / count;
  };
  void push();
  await simulation.run(100);
  return { client, push, run, stream, waitsMs };
}

t.test('a stream shares entries, and its last commands leave automatically', async (t) => {
  const { client, run, stream, waitsMs } = await start();
  t.ok((await stream(60)) > 0.6, 'a burst does not wait');
  await stream(100);
  const entries = await stream(61);
  t.ok(entries < 0.4, `${entries} entries for each command`);
  await run(6);
  t.equal(client.outstanding, 0);
  t.ok(Math.max(...waitsMs) < 6, `${Math.max(...waitsMs)} ms`);
});

t.test('it does not by default', async (t) => {
  const { stream } = await start({ lingerMs: undefined });
  await stream(160);
  t.ok((await stream(40)) > 0.6);
});

t.test('a caller that waits for each answer keeps its speed beside a stream', async (t) => {
  const { push, stream } = await start();
  await stream(160);
  let calls = 0;
  const caller = { isRunning: true };
  void (async () => {
    for (; caller.isRunning; calls++) await push();
  })();
  await stream(60);
  caller.isRunning = false;
  t.ok(calls >= 30, `${calls} calls; lingering would allow 20`);
});

t.test('callers that pause between an answer and their next call hardly ever wait', async (t) => {
  const { push, run, waitsMs } = await start();
  const callers = { free: 2 };
  for (let step = 0; step < 300; step++) {
    if (callers.free > 0) {
      callers.free--;
      void push().then(() => callers.free++);
    }
    await run(1);
  }
  const slow = waitsMs.filter((ms) => ms > 3.5).length;
  t.ok(slow > 0 && slow <= 4, `${slow} of ${waitsMs.length}`);
});

t.test('a close sends the commands that linger', async (t) => {
  const { client, run, stream } = await start();
  await stream(200);
  await run(6);
  const outcomes: string[] = [];
  const ended = (error: CordwoodError): void => void outcomes.push(error.outcome);
  await stream(3, () =>
    client
      .stack('s')
      .push(1)
      .then(() => undefined, ended),
  );
  await client.close();
  await run(1);
  t.strictSame(outcomes, ['unknown', 'unknown'], 'after a pause, the first one has left at once');
});
