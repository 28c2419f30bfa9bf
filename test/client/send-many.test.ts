// @shares-process
import t from '../support/tap.ts';
import { ManyResults } from '../../lib/client/calls/call-batch.ts';
import { Client, CordwoodError, Status } from '../../lib/client.ts';
import { Kind } from '../../protocol/constants.ts';
import { StackOp } from '../../lib/data/stacks/operations.ts';
import { FakeCluster } from './support/fake-cluster.ts';
import { ClockedClient } from './support/fake-requests.ts';

const open = (cluster: FakeCluster, options: object = {}): Promise<Client> =>
  Client.connect({ addresses: cluster.addresses, ...options });

const pushes = (count: number): [string, number][] => Array.from({ length: count }, (_, i) => ['s', i]);

async function errorOf(call: Promise<unknown>): Promise<CordwoodError> {
  try {
    await call;
  } catch (error) {
    if (CordwoodError.is(error)) return error;
    throw error;
  }
  throw new Error('it succeeded');
}

t.test('commands run in order, and results have the same order', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await open(cluster);
  const before = client.stack('s').push('before');
  const many = client.sendMany<number>([
    [StackOp.push, 's', 'a'],
    [StackOp.push, 't', 'b'],
    [StackOp.push, 's', 'c'],
  ]);
  const after = client.stack('s').push('after');
  t.strictSame(await Promise.all([before, many, after]), [1, [2, 1, 3], 4]);
  t.strictSame(await client.sendMany([]), []);
  t.equal(client.outstanding, 0);
});

t.test('five thousand pushes work, more than are allowed in flight', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  let most = 0;
  await using client = await open(cluster, { maxOutstanding: 700 });
  let held: (() => void)[] = [];
  cluster.node(1).interceptCommands((frame, link) => {
    held.push(() => link.answer(frame));
    most = Math.max(most, held.length);
    if (held.length > 1) return;
    setImmediate(() => {
      const now = held;
      held = [];
      for (const answer of now) answer();
    });
  });
  t.strictSame(
    await client.pushMany(pushes(5000)),
    Array.from({ length: 5000 }, (_, i) => i + 1),
  );
  t.ok(most <= 700, `${most} at once`);
  t.equal(cluster.applied.length, 5000);
});

t.test('one command fails and the others do not, and the error has all outcomes', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await open(cluster);
  const error = await errorOf(
    client.sendMany([
      [StackOp.push, 's', 1],
      [StackOp.pop, 'missing'],
      [StackOp.push, 's', 2],
    ]),
  );
  t.match(error, { code: 'NOT_FOUND', outcome: 'unknown', message: /^1 of 3 commands failed.* index 1/ });
  t.match(error.results, [
    { status: 'fulfilled', value: 1 },
    { status: 'rejected', reason: { code: 'NOT_FOUND', outcome: 'not_applied' } },
    { status: 'fulfilled', value: 2 },
  ]);
  t.match(error.stack, /send-many\.test/, 'the stack leads to the caller');
});

t.test('if no command ran, the outcome is not_applied', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  cluster.leaderId = null;
  await using client = await ClockedClient.of(cluster, { timeoutMs: 60 });
  const [error] = await Promise.all([errorOf(client.pushMany(pushes(3))), client.pass(100)]);
  t.match(error, { code: 'NO_LEADER', outcome: 'not_applied' });
  t.equal(error.results?.length, 3);
  t.equal(client.outstanding, 0);
});

t.test('only the refused command is sent again', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await open(cluster);
  await client.stack('s').create();
  const node = cluster.node(1);
  let seen = 0;
  node.onFrame = (frame, link) => {
    if (frame.kind === Kind.command && ++seen === 2) link.respond(frame.requestId, Status.busy);
    else link.answer(frame);
  };
  t.strictSame(await client.pushMany(pushes(4)), [1, 4, 2, 3]);
  t.equal(seen, 5);
  t.equal(cluster.applied.length, 5);
});

t.test('if one command cannot be sent, none is', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  cluster.maxFrameBytes = 4096;
  await using client = await open(cluster, { maxQueuedBytes: 20_000 });
  t.equal(await client.stack('s').push(0), 1);
  await t.rejects(client.sendMany([1, () => 0]), { code: 'BAD_OPTION', outcome: 'not_applied' });
  await t.rejects(client.pushMany([...pushes(3), ['s', 'x'.repeat(5000)]]), { code: 'TOO_LARGE' });
  await t.rejects(client.pushMany(pushes(3000)), { code: 'BUSY' });
  await t.rejects(client.pushMany(pushes(1), { signal: AbortSignal.abort() }), { code: 'ABORTED' });
  await t.rejects(client.sendMany([1], { idempotencyKey: 'k' } as object), { code: 'BAD_OPTION' });
  await t.rejects(client.sendMany('text' as unknown as string[]), { code: 'BAD_OPTION' });
  t.equal(cluster.applied.length, 1);
  t.equal(await client.stack('s').push(1), 2, 'the next call is whole');
  t.equal(client.outstanding, 0);
});

t.test('an aborted signal ends all waiting commands, and finished ones keep their results', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await open(cluster);
  await client.stack('s').create();
  const node = cluster.node(1);
  let seen = 0;
  node.onFrame = (frame, link) => {
    if (frame.kind !== Kind.command || ++seen <= 2) link.answer(frame);
  };
  const controller = new AbortController();
  const many = errorOf(client.pushMany(pushes(4), { signal: controller.signal }));
  await node.until(() => seen === 4);
  // The answers before have arrived when that of the query has.
  await client.status();
  controller.abort();
  const { code, outcome, results } = await many;
  t.strictSame([code, outcome], ['ABORTED', 'unknown']);
  t.strictSame(
    results?.map(({ status }) => status),
    ['fulfilled', 'fulfilled', 'rejected', 'rejected'],
  );
  t.equal(client.outstanding, 0);
  node.onFrame = (frame, link) => link.answer(frame);
  t.equal(await client.stack('s').push(9), 3);
  t.equal(node.seen(Kind.command).at(-1)!.window, 0, 'the session waits for no answer any more');
});

t.test('the error is reported even if more commands fail than a function takes arguments', async (t) => {
  const closed = new CordwoodError('CLOSED', 'closed');
  const all = new Promise((resolve) => {
    const results = new ManyResults(200_000, () => null, resolve);
    for (let index = 199_999; index > 0; index--) results.failed(index, closed);
    results.succeeded(0, 1);
  });
  t.equal((await errorOf(all)).message, '199999 of 200000 commands failed, the first at index 1: closed');
});
