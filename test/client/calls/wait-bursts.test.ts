// @shares-process
import t from '../../support/tap.ts';
import { endOf, takeWhenReady } from '../../../lib/client/calls/keyed-steps.ts';
import { Client } from '../../../lib/client.ts';
import { Waiters } from '../../../lib/node/4-serve-requests/reads/waiters.ts';
import { systemRuntime } from '../../../lib/util/runtime.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { steadyClock } from '../../support/steady-clock.ts';
import { until } from '../../support/until.ts';

const cluster = await NodeCluster.start(t, 3, { runtime: steadyClock });
const leader = await cluster.leader();
const follower = cluster.nodes.find((node) => node !== leader)!;
const WAIT = { waitMs: 80_000 };
const range = (length: number): number[] => Array.from({ length }, (_, n) => n);
const waiting = (count: number) => until(`${count} to wait`, () => leader.metrics().takers === count);

for (const [role, node] of Object.entries({ leader, follower })) {
  t.test(`pops that find values share a request, on a ${role}`, async (t) => {
    await using client = Client.local(node);
    const stack = client.stack(t.name);
    await stack.pushMany(range(5000));
    const waits = t.capture(Waiters.prototype, 'wait', Reflect.get(Waiters.prototype, 'wait'));
    t.equal((await Promise.all(range(5000).map(() => stack.pop(WAIT)))).join(), range(5000).reverse().join());
    t.strictSame(
      waits.args().map(([{ count }]) => count),
      [1, 1, 1, 1, 4096, 900],
    );
  });

  t.test(`pops that find too few values wait in call order, on a ${role}`, async (t) => {
    await using client = Client.local(node);
    const stack = client.stack(t.name);
    await stack.pushMany(range(7).reverse());
    const pops = range(20).map(() => stack.pop(WAIT));
    await Promise.all(pops.slice(0, 7));
    await waiting(13);
    for (let n = 7; n < 20; n++) await Promise.all([stack.push(n), pops[n]]);
    t.strictSame(await Promise.all(pops), range(20));
  });
}

t.test('a burst does not overtake earlier waiters', async (t) => {
  await using early = Client.local(follower);
  await using late = Client.local(leader);
  const pops = range(10).map(() => early.stack(t.name).pop(WAIT));
  await waiting(10);
  await late.stack(t.name).pushMany(range(10));
  const rivals = await Promise.all(range(20).map(() => late.stack(t.name).pop({ waitMs: 0 })));
  t.strictSame(
    rivals.filter((value) => value !== undefined),
    [],
  );
  t.strictSame(await Promise.all(pops), range(10).reverse());
});

t.test('aborted pops take nothing, and keyed pops repeat their results', async (t) => {
  await using client = Client.local(follower);
  const stack = client.stack(t.name);
  await stack.pushMany(range(40));
  const stopping = new AbortController();
  const popWithKeys = () =>
    Promise.all(range(10).map((n) => stack.pop({ ...WAIT, idempotencyKey: `k${n}` })));
  const first = popWithKeys();
  const aborted = range(10).map(() => stack.pop({ ...WAIT, signal: stopping.signal }));
  stopping.abort();
  t.match(
    await Promise.allSettled(aborted),
    range(10).map(() => ({ reason: { code: 'ABORTED', outcome: 'not_applied' } })),
  );
  t.strictSame(await first, await popWithKeys());
  t.equal(await stack.size(), 30);
});

t.test('a pause of the process does not move a new wait forward in the line', async (t) => {
  let nowMs = 0;
  const ask = t.captureFn((_request: object) => Promise.resolve({ ready: false }));
  const runtime = { ...systemRuntime, now: () => (nowMs += 5) };
  const calls = { runtime, timeoutMs: 1000, ask, endOf, send: () => Promise.reject(new Error('sent')) };
  await takeWhenReady(calls, Uint8Array.of(1), () => null, { waitMs: 1 });
  t.hasStrict(ask.calls[0]!.args[0], { waitedMs: 0 });
});
