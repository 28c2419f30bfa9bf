// Time in which the thread is blocked does not count against a timeout.
import t from '../../support/tap.ts';
import { runningTimer } from '../../../lib/client/calls/running-clock.ts';
import { Client } from '../../../lib/index.ts';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import { ManualRuntime, settle } from '../../node/support/snapshot-rig.ts';
import { ClockedClient } from '../support/fake-requests.ts';

function block(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

t.test('a call that gets no answer still ends, after its time in a running thread', async (t) => {
  const client = new ClockedClient({ timeoutMs: 1000 });
  t.teardown(() => client.close());
  await settle();
  client.requests.answers = () => false;
  const codes: unknown[] = [];
  // Each of these calls reads the clock, and yet the event loop never turns.
  for (let n = 0; n < 300; n++) {
    client
      .ask('size', { timeoutMs: 1000 })
      .catch((error: unknown) => codes.push((error as { code: string }).code));
    client.runtime.advance(10);
  }
  client.runtime.advance(60_000);
  await client.pass(900);
  t.strictSame(codes, []);
  await client.pass(200);
  t.strictSame(codes, new Array(300).fill('TIMEOUT'));
});

t.test('a timer counts only the time in which the thread runs', async (t) => {
  const runtime = new ManualRuntime();
  let calls = 0;
  const pass = async (...steps: number[]): Promise<number> => {
    for (const ms of steps) runtime.advance(ms);
    await settle();
    return calls;
  };
  runningTimer(runtime, 100, () => calls++);
  const cancel = runningTimer(runtime, 100, () => calls++);
  t.equal(await pass(20, 5000, 20), 0);
  cancel();
  t.equal(await pass(20, 20), 1);
});

t.test('connecting, a first command and the wait for a job outlast a blocked thread', async (t) => {
  const { addresses } = await TestCluster.start(t, { nodes: 1 });
  const timeoutMs = 1000;
  const blocked = <T>(call: Promise<T>): Promise<T> => (block(timeoutMs + 100), call);
  await using client = await blocked(Client.connect({ addresses, timeoutMs, connectTimeoutMs: timeoutMs }));
  t.equal(await blocked(client.stack('stack').push(1)), 1);
  const queue = client.queue('sums');
  const stop = new AbortController();
  const worker = queue.work(() => (block(timeoutMs + 100), 5), { signal: stop.signal });
  t.equal(await queue.run(null, { timeoutMs }), 5);
  stop.abort();
  await worker;
});
