// @shares-process
// What a program needs to finish a whole job with `stack.work`: transient errors, `tx.ack` and `untilEmpty`.
import t from '../../../../support/tap.ts';
import { Client, type StackHandlerContext } from '../../../../../lib/client.ts';
import { MAX_RETURNS } from '../../../../../lib/data/stacks/client/worker/returned-values.ts';
import type { Grant } from '../../../../../lib/operations/grants.ts';
import { pause } from '../../../../../lib/util/runtime.ts';
import { CordwoodError } from '../../../../../protocol/errors.ts';
import { AuthFile } from '../../../../server/access/support/auth-file.ts';
import { serveOneNode } from '../../../../server/support/serve-one-node.ts';
import { contentsOf, intercepted, kill, start, unknown } from '../../support/workers.ts';

const warnings: string[] = [];
const onWarning = ({ message }: Error): void => void warnings.push(message);
process.on('warning', onWarning);
t.teardown(() => void process.off('warning', onWarning));

/** Acknowledges the value, and records it on the stack `done`. */
const record = (client: Client, value: unknown, context: StackHandlerContext): Promise<void> =>
  client.transaction((tx) => {
    tx.ack(context);
    tx.stack('done').push(value);
  });

t.test('a value whose own call always times out fails after a few runs with growing pauses', async (t) => {
  const { cluster, client, contents } = await start(['below', 'stuck']);
  const startsMs: number[] = [];
  const errors: unknown[] = [];
  const handle = (value: unknown): unknown =>
    value === 'stuck' ? (startsMs.push(client.partCalls.runtime.now()), unknown()) : undefined;
  const onError = (error: unknown, value: unknown) => errors.push([(error as CordwoodError).code, value]);
  await cluster.settle(client.stack('s').work(handle, { untilEmpty: true, onError }), 30_000);
  t.equal(startsMs.length, MAX_RETURNS + 1);
  const pauses = startsMs.slice(1).map((ms, at) => ms - startsMs[at]!);
  t.strictSame(
    pauses,
    pauses.toSorted((a, b) => a - b),
  );
  t.strictSame([errors, await contents()], [[['TIMEOUT', 'stuck']], { s: [], 's/failed': ['stuck'] }]);
});

t.test('equal values that meet one transient error each do not use up the returns', async (t) => {
  const { cluster, client, contents } = await start(Array.from({ length: 20 }, () => 'same'));
  let runs = 0;
  const handle = (): unknown =>
    ++runs <= 20 ? pause(client.partCalls.runtime, 100 * runs).then(unknown) : 0;
  await cluster.settle(client.stack('s').work(handle, { untilEmpty: true, concurrency: 20 }), 30_000);
  t.strictSame([runs, await contents()], [40, { s: [] }]);
});

t.test('after tx.ack, a throw is reported but restores nothing', async (t) => {
  const { cluster, client, contents } = await start(['returns', 'throws', 'transient']);
  const errors: unknown[] = [];
  const before = warnings.length;
  const worker = client.stack('s').work(
    async (value, context) => {
      await record(client, value, context);
      if (value === 'throws') throw new Error('late');
      if (value === 'transient') await unknown();
    },
    { untilEmpty: true, onError: (_, value) => errors.push(value) },
  );
  await cluster.settle(worker);
  t.strictSame(await contents(), { done: ['returns', 'throws', 'transient'], s: [] });
  t.strictSame([errors, warnings.slice(before)], [['transient', 'throws'], []]);
});

t.test('tx.ack changes nothing once the value has been moved back', async (t) => {
  const { cluster, client, signal, stop } = await start(['a']);
  const codes: unknown[] = [];
  const worker = client.stack('s').work(
    async (value, context) => {
      if (codes.length === 0)
        for await (const { name } of client.stacks('s/taken/')) await client.stack(name).move('s');
      await record(client, value, context).catch((error: unknown) => {
        codes.push((error as CordwoodError).code);
        throw error;
      });
    },
    { signal, onError: () => codes.push('onError') },
  );
  await cluster.run(2000);
  const { done, s } = await stop(worker);
  t.strictSame([codes, done, s], [['CONFLICT'], ['a'], []]);
});

for (const hasRival of [true, false])
  t.test(
    `tx.ack after a lost lease applies once, ${hasRival ? 'beside another' : 'without another'} worker`,
    async (t) => {
      const { cluster, client, contents } = await start(['a']);
      let isCutOff = false;
      const stack = intercepted(client, 's', (_, send) => (isCutOff ? unknown() : send()));
      const stopping = new AbortController();
      const outcomes: unknown[] = [];
      const late = async (value: unknown, context: StackHandlerContext): Promise<void> => {
        isCutOff = true;
        await pause(client.partCalls.runtime, 5000);
        t.strictSame((await contentsOf(client))['locks'], undefined, 'the lease has expired');
        outcomes.push(
          await record(client, value, context).then(
            () => 'committed',
            (error: unknown) => (error as CordwoodError).code,
          ),
        );
        isCutOff = false;
        stopping.abort();
      };
      const workers = [stack.work(late, { signal: stopping.signal, leaseMs: 1000 })];
      await cluster.until('the handler', () => isCutOff, 5000);
      const rival = cluster.client();
      if (hasRival)
        workers.push(
          rival
            .stack('s')
            .work((value, context) => record(rival, value, context), { untilEmpty: true, leaseMs: 1000 }),
        );
      await cluster.settle(Promise.all(workers), 30_000);
      t.strictSame(
        [outcomes, await contents()],
        [[hasRival ? 'CONFLICT' : 'committed'], { done: ['a'], s: [] }],
      );
    },
  );

t.test('a transaction with an unknown outcome applies once, whether or not it has run', async (t) => {
  const { cluster, client, contents } = await start(['ran', 'late']);
  const late: Promise<unknown>[] = [];
  const worker = client.stack('s').work(
    async (value, context) => {
      if (value === 'ran' || late.length > 0) await record(client, value, context);
      else
        late.push(
          pause(client.partCalls.runtime, 3000)
            .then(() => record(client, value, context))
            .catch((error: unknown) => (error as CordwoodError).code),
        );
      await unknown();
    },
    { untilEmpty: true, onError: () => undefined },
  );
  await cluster.settle(worker);
  t.strictSame(await cluster.settle(Promise.all(late)), ['CONFLICT']);
  t.strictSame(await contents(), { done: ['ran', 'late'], s: [] });
});

t.test('tx.ack refuses what is neither a job nor a context', async (t) => {
  const { cluster, client } = await start([]);
  const context = { signal: new AbortController().signal };
  await t.rejects(cluster.settle(record(client, 1, context)), { code: 'BAD_OPTION' });
});

t.test('no worker ends while the only value passes from handler to handler', async (t) => {
  const { cluster, client } = await start([0]);
  const LAST = 1500;
  let highest = 0;
  const workers = [1, 2, 3, 4].map(async () => {
    const own = cluster.client();
    const next = (n: number, context: StackHandlerContext): Promise<void> =>
      own.transaction((tx) => {
        tx.ack(context);
        if ((highest = n) < LAST) tx.stack('s').push(n + 1);
      });
    await own.stack<number>('s').work(next, { untilEmpty: true });
    return highest;
  });
  t.strictSame(await cluster.settle(Promise.all(workers), 120_000), [LAST, LAST, LAST, LAST]);
  t.strictSame(await cluster.settle(contentsOf(client)), { s: [] });
});

t.test("untilEmpty waits for a dead worker's value, but not for failed values or other stacks", async (t) => {
  const { cluster, client, contents } = await start(['a']);
  // More of them than fit into one page precede the stacks of any worker.
  const others = Array.from({ length: 40 }, (_, n): [string, number] => [`s/taken/w-!${n}`, n]);
  await cluster.settle(client.pushMany([...others, ['s/failed', 0]]));
  const dying = cluster.client();
  dying
    .stack('s')
    .work(() => new Promise(() => undefined), { leaseMs: 2000 })
    .catch(() => undefined);
  await cluster.run(500);
  kill(dying);
  const seen: unknown[] = [];
  await cluster.settle(
    client.stack('s').work((value) => void seen.push(value), { untilEmpty: true, leaseMs: 2000 }),
  );
  t.strictSame([seen, Object.keys(await contents()).length], [['a'], others.length + 2]);
});

t.test('permissions by operation allow tx.ack and untilEmpty, and a missing one fails work', async (t) => {
  const file = new AuthFile(t);
  const grants = (more: string[]): Grant[] => [
    { kind: 'stacks', name: 's', operations: ['move', ...more] },
    { kind: 'stacks', prefix: 's/', operations: ['move', 'trim', 'list', ...more] },
    { kind: 'locks', prefix: 's/workers/', operations: ['acquire', 'locks'] },
    { kind: 'stacks', name: 'done', operations: ['push'] },
  ];
  const tokens = [['top'], []].map((more, at) => {
    const token = file.add(`user${at}`, ['read', 'write']);
    file.users[`user${at}`]!.only = grants(more);
    return token;
  });
  file.write();
  const { node, server } = await serveOneNode(t, { auth: file.path });
  await using owner = Client.local(node);
  await using allowed = await Client.connect({ addresses: [server.address], token: tokens[0]! });
  await using lacking = await Client.connect({ addresses: [server.address], token: tokens[1]! });
  await owner.stack('s').pushMany(['a', 'b']);
  await allowed.stack('s').work((value, context) => record(allowed, value, context), { untilEmpty: true });
  t.strictSame(await contentsOf(owner), { done: ['a', 'b'], s: [] });
  await t.rejects(
    lacking.stack('s').work(() => undefined, { untilEmpty: true }),
    { code: 'UNAUTHORIZED' },
  );
});
