// Calls through an asynchronous schema keep their place in the order of calls.
import { setImmediate } from 'node:timers/promises';
import t from '../support/tap.ts';
import { Client } from '../../lib/client.ts';
import { StackOp } from '../../lib/data/stacks/operations.ts';
import type { StandardSchema } from '../../lib/util/standard-schema.ts';
import { startOneNode } from '../support/cluster/one-node.ts';
import { ClockedClient } from './support/fake-requests.ts';

const node = await startOneNode(t);
const connect = (): Client => Client.local(node, { timeoutMs: 120_000 });

/** Accepts all values but `'bad'`, once `check` has ended. */
function schemaOf(check: (value: unknown) => Promise<unknown> | undefined): StandardSchema<unknown, unknown> {
  const verdict = (value: unknown) => (value === 'bad' ? { issues: [{ message: 'is bad' }] } : { value });
  const validate = (value: unknown) => check(value)?.then(() => verdict(value)) ?? verdict(value);
  return { '~standard': { version: 1, vendor: 'test', validate } };
}

/** The validation of `'slow'` lasts until `finish` is called. */
function gated(): { schema: StandardSchema<unknown, unknown>; finish: () => void } {
  let finish!: () => void;
  const gate = new Promise<void>((resolve) => (finish = resolve));
  return { schema: schemaOf((value) => (value === 'slow' ? gate : setImmediate())), finish };
}

t.test('later writes, and reads of the same key, wait; other reads do not', async (t) => {
  await using client = connect();
  const { schema, finish } = gated();
  const [map, queue] = [client.map('order', { schema }), client.queue('order', { schema })];
  const calls = Promise.all([
    map.put('k', 'slow'),
    t.rejects(map.put('k', 'bad'), { code: 'BAD_OPTION' }),
    map.put('k', 'fast'),
    map.transact({ changes: [{ key: 'j', value: 'slow' }] }),
    client.map('order').put('k', 'plain'),
    queue.pushMany(['slow', 'fast']),
    queue.push('last'),
    map.get('j'),
    client.transaction((tx) => tx.map('order').get('k')),
  ]);
  t.equal(await map.get('other'), undefined);
  finish();
  const [slow, , fast, transacted, plain, ids, last, ...read] = await calls;
  t.ok(slow < fast && fast < transacted && transacted < plain && ids[1]! < last);
  t.strictSame(read, ['slow', 'plain']);
});

t.test('a schema may use the client, also for the key that it validates', async (t) => {
  await using client = connect();
  const check = async (): Promise<void> => {
    await setImmediate();
    await users.get('ann');
    await client.counter('checks').add();
    await client.transaction((tx) => tx.map('users').get('ann'));
  };
  // It has accepted a value at once, before its first promise.
  const users = client.map('users', { schema: schemaOf((value) => (value === 0 ? undefined : check())) });
  await Promise.all([0, 1, 2, 3].map((n) => users.put('ann', n)));
  t.equal(await users.get('ann'), 3);
});

t.test('a drain and a close wait for a validation', async (t) => {
  await using other = connect();
  for (const method of ['drain', 'close'] as const) {
    await using client = connect();
    const map = client.map(method, { schema: schemaOf(() => setImmediate().then(() => setImmediate())) });
    const puts = [map.put('a', 1), map.put('b', 2)];
    await client[method]();
    t.strictSame([client.outstanding, await other.map(method).count()], [0, 2], method);
    await Promise.all(puts);
  }
});

t.test('a timeout or an abort ends a validation that hangs, and its value is never sent', async (t) => {
  const client = new ClockedClient();
  const { schema, finish } = gated();
  const map = client.map('name', { schema });
  const abort = new AbortController();
  const ended = Promise.all([
    t.rejects(map.put('k', 'slow', { timeoutMs: 100 }), {
      code: 'TIMEOUT',
      outcome: 'not_applied',
      message: /schema did not validate/,
    }),
    t.rejects(map.put('k', 'slow', { signal: abort.signal }), { code: 'ABORTED', outcome: 'not_applied' }),
  ]);
  const later = client.stack('later').push(1);
  abort.abort();
  await client.pass(300);
  await Promise.all([ended, later]);
  finish();
  await client.pass(50);
  t.notOk(client.requests.frames.some(({ body }) => body.includes('slow')));
  t.equal(client.outstanding, 0);
  await client.close();
});

t.test('a schema that awaits a read behind its own write fails alone, and names the cause', async (t) => {
  const client = new ClockedClient();
  const loaded = Promise.withResolvers<unknown>();
  const map = client.map('name', { schema: schemaOf(() => loaded.promise) });
  const failed = t.rejects(map.put('k', 1), { code: 'TIMEOUT', message: /batching loader/ });
  const pushed = client.stack('other').push(1);
  const limited = t.rejects(client.stack('other').push(2, { timeoutMs: 100 }), {
    code: 'TIMEOUT',
    outcome: 'not_applied',
    message: /earlier write of this client, whose schema/,
  });
  await client.pass(10);
  loaded.resolve(client.ask([StackOp.size, 'other']));
  const ended = Promise.allSettled([pushed, loaded.promise]);
  await client.pass(5500);
  await Promise.all([failed, limited]);
  t.match(await ended, [{ status: 'fulfilled' }, { status: 'fulfilled' }]);
  await client.close();
});
