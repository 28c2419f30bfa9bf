// @shares-process
import t from '../../support/tap.ts';
import { Client } from '../../../lib/built-in/client.ts';
import { LockOp } from '../../../lib/data/locks/operations.ts';
import { LockPart } from '../../../lib/data/locks/state/lock-part.ts';
import { combine } from '../../../lib/machine/combined/combine.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { stackError } from '../../../lib/data/stacks/client/stack-error.ts';
import { MAX_RETURNS } from '../../../lib/data/stacks/client/worker/returned-values.ts';
import { refuseAtLimit } from '../../../lib/machine/shared/limit-refusal.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { startOneNode } from '../../support/cluster/one-node.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';
import { expectWarnings } from '../../support/expect-warnings.ts';
import { until } from '../../support/until.ts';
import { contentsOf, intercepted, isFinish, isTake, kill, start, unknown } from './support/workers.ts';

const ID = `w-${'0a'.repeat(12)}`;
const never = (): Promise<never> => new Promise(() => undefined);
const aborted = (signal: AbortSignal) => new Promise((resolve) => signal.addEventListener('abort', resolve));

t.test('values are handled top first, for one entry each, and an idle worker only renews', async (t) => {
  const values = [null, false, 0, '', ...Array.from({ length: 96 }, (_, n) => ({ n }))];
  const { cluster, client, signal, stop } = await start(values);
  const seen: unknown[] = [];
  const worker = client.stack('s').work((value) => void seen.push(value), { signal });
  const entries = await cluster.entriesIn(5000);
  t.strictSame(seen, values.toReversed());
  t.ok(entries <= values.length + 6, `${entries} entries`);
  t.ok((await cluster.entriesIn(60_000)) <= 12);
  await cluster.settle(client.stack('s').push('late'));
  await cluster.until('the waiting worker has the value', () => seen.at(-1) === 'late', 100);
  t.strictSame(await stop(worker), { s: [] });
});

t.test('a worker waits for a stack that does not exist, and fills exactly its slots', async (t) => {
  const { cluster, client, signal, stop } = await start([]);
  const ends: ((result?: unknown) => void)[] = [];
  const handle = () => new Promise((resolve) => ends.push(resolve));
  const worker = client.stack('s').work(handle, { signal, concurrency: 50, leaseMs: 1000 });
  await cluster.run(1000);
  await cluster.settle(client.stack('s').pushMany(Array.from({ length: 60 }, (_, n) => n)));
  await cluster.run(10_000);
  t.equal(ends.length, 50, 'also after several leases');
  const stopped = stop(worker);
  for (const end of ends) end();
  t.strictSame(await stopped, { s: [9, 8, 7, 6, 5, 4, 3, 2, 1, 0] });
});

t.test('a value whose handler has not succeeded moves to the failed ones', async (t) => {
  const { cluster, client, signal, stop } = await start([
    'iterator',
    'generator',
    'rejects',
    'fine',
    'throws',
  ]);
  // JavaScript cannot decode a map with a list as its key.
  const encoded = Uint8Array.of(0x81, 0x90, 1);
  await cluster.settle(client.stack('s').pushEncoded(encoded));
  const errors: unknown[] = [];
  const worker = client.stack('s').work(
    (value) => {
      if (value === 'throws') throw new RangeError();
      if (value === 'rejects') return Promise.reject(new SyntaxError());
      if (value === 'iterator') return [value].values();
      return value === 'generator' ? (function* () {})() : new Set([value]);
    },
    { signal, onError: (error, value) => errors.push([(error as Error).name, value]) },
  );
  await cluster.until('five errors', () => errors.length === 5, 5000);
  t.strictSame(errors, [
    ['CordwoodError', undefined],
    ['RangeError', 'throws'],
    ['SyntaxError', 'rejects'],
    ['TypeError', 'generator'],
    ['TypeError', 'iterator'],
  ]);
  t.strictSame(await cluster.settle(client.stack('s/failed').popMany(4)), [
    'iterator',
    'generator',
    'rejects',
    'throws',
  ]);
  t.strictSame([...(await cluster.settle(client.stack('s/failed').popEncoded()))!], [...encoded]);
  t.strictSame(await stop(worker), { s: [], 's/failed': [] });
});

t.test('an error of onError rejects work', async (t) => {
  const { cluster, client, contents } = await start(['a', 'b']);
  const fail = (): never => {
    throw new Error('no');
  };
  await t.rejects(cluster.settle(client.stack('s').work(fail, { onError: fail })), { message: 'no' });
  t.strictSame(await contents(), { s: ['a'], 's/failed': ['b'] });
  const onError = () => Promise.reject(new Error('later'));
  await t.rejects(cluster.settle(client.stack('s').work(fail, { onError })), { message: 'later' });
});

t.test("a dead worker's values return in their order, and other stacks stay", async (t) => {
  const { cluster, client, signal, stop } = await start(['a', 'b', 'c']);
  const others = [
    's/taken/mine',
    's/taken/ann/1',
    's/taken/3f2b8c1e-7d4a-4b6f-9e21-5a0c8d7e6f41/1',
    ...['', '/', '/-1', '/01', '/1/', '/1/x', '/1\n', '/x', '0/1'].map((rest) => `s/taken/${ID}${rest}`),
    `s/taken/x/taken/${ID}/1`,
    `s2/taken/${ID}/1`,
  ];
  for (const name of others) await cluster.settle(client.stack(name).push('own'));
  await cluster.settle(client.stack(`s/taken/${ID}/7`).create());
  const victim = cluster.client();
  let held = 0;
  void victim.stack('s').work(() => (held++, never()), { concurrency: 3, leaseMs: 2000 });
  await cluster.until('all values are taken', () => held === 3, 5000);
  const seen: unknown[] = [];
  const worker = client.stack('s').work((value) => void seen.push(value), { signal, leaseMs: 2000 });
  await cluster.run(10_000);
  t.strictSame(seen, [], 'a live worker keeps its values');
  kill(victim);
  await cluster.run(3000);
  t.strictSame(seen, ['c', 'b', 'a']);
  t.strictSame(await stop(worker), { s: [], ...Object.fromEntries(others.map((name) => [name, ['own']])) });
});

for (const ending of ['returns', 'throws', 'hangs'])
  t.test(`after a lost lease, the value of a handler that ${ending} goes back`, async (t) => {
    expectWarnings(t, 'CORDWOOD_WORKER_LEASE_LOST');
    const { cluster, client, signal, stop } = await start(['a']);
    const locks: unknown[] = [];
    const stack = intercepted(client, 's', ([op, name], send) => {
      if (op === LockOp.acquire) locks.push(name);
      return op === LockOp.renew && locks.length === 1 ? unknown() : send();
    });
    let runs = 0;
    let release = (_?: unknown): void => undefined;
    const worker = stack.work(
      async (_, { signal: lost }) => {
        if (++runs > 1) return;
        await (ending === 'hangs' ? new Promise((resolve) => (release = resolve)) : aborted(lost));
        if (ending === 'throws') throw new Error('aborted');
      },
      { signal, concurrency: 2, leaseMs: 1000, onError: () => t.fail('no value fails') },
    );
    await cluster.run(5000);
    t.strictSame([runs, locks], [2, [locks[0], locks[0]]], 'the worker has acquired the same lock again');
    release();
    t.strictSame(await stop(worker), { s: [] });
  });

t.test('a handler that has not read its signal succeeds also after the lease', async (t) => {
  expectWarnings(t, 'CORDWOOD_WORKER_LEASE_LOST');
  const { cluster, client, signal, stop } = await start(['a']);
  const stack = intercepted(client, 's', ([op], send) => (op === LockOp.renew ? unknown() : send()));
  const ends: ((result?: unknown) => void)[] = [];
  const handle = () => new Promise((resolve) => ends.push(resolve));
  const worker = stack.work(handle, { signal, concurrency: 2, leaseMs: 1000 });
  await cluster.run(3000);
  ends[0]!();
  await cluster.run(1000);
  t.equal(ends.length, 1);
  t.strictSame(await stop(worker), { s: [] });
});

t.test("a handler that is aborted by the worker's own signal does not fail its value", async (t) => {
  const { cluster, client, signal, stop } = await start(['fails', 'wraps', 'passes on']);
  const handle = async (value: unknown) => {
    await aborted(signal);
    if (value === 'passes on') signal.throwIfAborted();
    throw new Error('aborted', { cause: value === 'wraps' ? signal.reason : undefined });
  };
  const worker = client.stack('s').work(handle, { signal, concurrency: 3, onError: () => undefined });
  await cluster.run(1000);
  t.strictSame(await stop(worker), { s: ['wraps', 'passes on'], 's/failed': ['fails'] });
});

t.test('a worker waits, ever more slowly, while the stacks are at their limit', async (t) => {
  expectWarnings(t, 'CORDWOOD_WORKER_BLOCKED');
  const machine = () =>
    combine({ name: 'stack', base: new StackMachine({ maxStacks: 2 }), parts: [new LockPart()] });
  const cluster = await SimulatedCluster.start({ machine });
  const client = cluster.client();
  await cluster.settle(Promise.all([client.stack('s').push('a'), client.stack('other').create()]));
  const stopping = new AbortController();
  const worker = client.stack('s').work(() => stopping.abort(), { signal: stopping.signal });
  t.ok((await cluster.entriesIn(20_000)) < 25);
  await cluster.settle(Promise.all([client.stack('other').drop(), worker]));
  t.strictSame(await cluster.settle(contentsOf(client)), { s: [] });
});

t.test('a take that runs late, or whose answer is lost, costs no value', async (t) => {
  const { cluster, client, signal, stop } = await start(['a', 'b', 'c']);
  const targets: unknown[] = [];
  let late!: () => Promise<unknown>;
  const stack = intercepted(client, 's', (command, send) => {
    if (!isTake(command) || targets.push(command[2]) > 2) return send();
    if (targets.length === 2) return send().then(unknown);
    late = send;
    return unknown();
  });
  const seen: unknown[] = [];
  const worker = stack.work((value) => (seen.push(value) === 1 ? late() : undefined), {
    signal,
    leaseMs: 2000,
  });
  await cluster.run(3000);
  t.strictSame(seen, ['c', 'a', 'b']);
  t.equal(new Set(targets).size, targets.length, 'no name is used twice');
  t.strictSame(await stop(worker), { s: [] });
});

t.test('a deletion that fails is repeated, and a late one deletes nothing else', async (t) => {
  const { cluster, client, signal, contents, stop } = await start(['a', 'b', 'c', 'd']);
  const late: (() => Promise<unknown>)[] = [];
  let isDown = true;
  const stack = intercepted(client, 's', (command, send) =>
    isDown && isFinish(command) ? (late.push(send), unknown()) : send(),
  );
  const seen: unknown[] = [];
  const handle = async (value: unknown) => {
    if (seen.push(value) !== 3) return;
    await Promise.all(late.map((send) => send()));
    throw new Error('its value must still exist');
  };
  const worker = stack.work(handle, { signal, leaseMs: 1000, onError: () => undefined });
  await cluster.run(3000);
  t.strictSame(seen, ['d', 'c'], 'meanwhile, the worker neither takes nor repeats values');
  t.strictSame((await contents())['s'], ['b', 'a']);
  isDown = false;
  await cluster.run(3000);
  t.strictSame(seen, ['d', 'c', 'b', 'a']);
  t.strictSame(await stop(worker), { s: [], 's/failed': ['b'] });
});

t.test('a worker outlasts an outage that is longer than its lease, also at its start', async (t) => {
  expectWarnings(t, 'CORDWOOD_WORKER_LEASE_LOST');
  const { cluster, client, signal, stop } = await start(['a']);
  const outage = async () => {
    for (const node of cluster.nodes) node.crash(true);
    await cluster.run(40_000);
    for (const node of cluster.nodes) node.start();
    await cluster.run(10_000);
  };
  const seen: unknown[] = [];
  const worker = client.stack('s').work((value) => void seen.push(value), { signal });
  await outage();
  await outage();
  await cluster.settle(client.stack('s').push('b'));
  await cluster.run(1000);
  t.strictSame(seen, ['a', 'b']);
  t.strictSame(await stop(worker), { s: [] });
});

t.test('a close finishes quick handlers, and moves back the values of the others', async (t) => {
  const node = await startOneNode(t);
  await using auditor = Client.local(node);
  const client = Client.local(node);
  await client.stack('s').pushMany(['untaken', 'hangs', 'listens', 'throws', 'quick']);
  const ends = new Map<unknown, (result?: unknown) => void>();
  const worker = client.stack('s').work(
    (value, context) =>
      new Promise((resolve) => {
        ends.set(value, resolve);
        if (value === 'listens') void aborted(context.signal).then(resolve);
      }),
    { concurrency: 4, closeGraceMs: 200 },
  );
  await until('four handlers run', () => ends.size === 4);
  const closed = client.close();
  ends.get('quick')!();
  ends.get('throws')!(Promise.reject(new Error('the database is closed')));
  await closed;
  const left = { s: ['hangs', 'listens', 'throws', 'untaken'] };
  t.strictSame(await contentsOf(auditor), left);
  ends.get('hangs')!();
  await worker;
  t.strictSame(await contentsOf(auditor), left);
  await t.rejects(client.stack('s').work(never), { code: 'CLOSED' });
});

t.test('what cannot work is refused before a value is taken', async (t) => {
  await using client = Client.local(await startOneNode(t));
  await client.stack('s').push('a');
  const stack = client.stack('s');
  for (const options of [
    { concurrency: 0 },
    { leaseMs: 99 },
    { closeGraceMs: -1 },
    { maxTries: 3 },
    { onError: 1 },
  ])
    await t.rejects(stack.work(never, options as object), { code: 'BAD_OPTION' });
  for (const handler of [undefined, function* () {}])
    await t.rejects(stack.work(handler as () => void), { code: 'BAD_OPTION' });
  await t.rejects(client.stack('é'.repeat(111)).work(never), {
    code: 'BAD_OPTION',
    message: /at most 220 bytes/,
  });
  await stack.work(never, { signal: AbortSignal.abort() });
  t.strictSame(await contentsOf(client), { s: ['a'] });

  const longest = client.stack('n'.repeat(220));
  const stopping = new AbortController();
  await longest.push(1);
  await longest.work(() => stopping.abort(), { signal: stopping.signal });
  t.equal(await longest.size(), 0);

  const cluster = await NodeCluster.start(t, 1, { machineOf: () => new StackMachine() });
  await using plain = Client.local(await cluster.leader());
  await t.rejects(plain.stack('s').work(never), { code: 'BAD_COMMAND', message: /LockPart for locks/ });
});

const LACKS: Record<string, (client: Client) => Promise<unknown>> = {
  queue: async (client) => {
    await client.queue('q').set({ maxJobs: 1 });
    for (;;) await client.queue('q').push(1);
  },
  memory: () => Promise.reject(new Error('wrapped', { cause: new CordwoodError('MEMORY_FULL', 'full') })),
  disk: () => Promise.reject(new CordwoodError('DISK_FULL', 'full')),
  'limit of stacks': () => {
    const out = new ByteWriter();
    const status = refuseAtLimit(out, 'stacks', 10, 'bytes');
    return Promise.reject(stackError(status, out.buffer, 0, out.position));
  },
};

for (const [what, refuse] of Object.entries(LACKS))
  t.test(`a full ${what} uses up none of a value's returns`, async (t) => {
    t.capture(process, 'emitWarning');
    const { cluster, client, contents } = await start(['oak']);
    const refusals = 4 * MAX_RETURNS;
    const startsMs: number[] = [];
    const worker = client.stack('s').work(
      async () => {
        const run = startsMs.push(client.partCalls.runtime.now());
        if (run <= refusals) await refuse(client);
        if (run <= refusals + MAX_RETURNS) throw new CordwoodError('TIMEOUT', 'no answer');
      },
      { untilEmpty: true },
    );
    await cluster.until('the last run', () => startsMs.length > refusals + MAX_RETURNS, 200_000);
    await cluster.settle(worker);
    t.strictSame(await contents(), { s: [] });
    t.ok(startsMs[refusals]! - startsMs[refusals - 1]! >= 4000, 'the pause has grown');
  });
