// @shares-process
import assert from 'node:assert/strict';
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { Random } from '../../../lib/core/random.ts';
import { nodeWithin } from '../../../lib/operations/namespace-view.ts';
import { Quota } from '../../../lib/operations/quota.ts';
import { Scope } from '../../../lib/operations/scope.ts';
import { below, pick } from '../../../lib/testing/scenario.ts';
import { ask } from '../../server/support/http.ts';
import { serveOneNode } from '../../server/support/serve-one-node.ts';

const { node, port } = await serveOneNode(t);
const [client, other] = [Client.local(node), Client.local(node)];
const upTo = (count: number): number[] => [...Array(count).keys()];

t.test('an iterator shows one moment, or fails', async (t) => {
  const stack = client.stack<number>('long');
  await stack.pushMany(upTo(25_000));
  const seen: number[] = [];
  for await (const value of stack) {
    if (seen.push(value) % 5000 !== 1) continue;
    await stack.popMany(100);
    await stack.pushMany(upTo(150));
  }
  assert.deepEqual(seen, upTo(25_000).reverse());
  const values = stack.values({ pageSize: 1 });
  await values.next();
  await stack.popMany(2);
  await stack.pushMany([200, 201]);
  await t.rejects(values.next(), { code: 'CONFLICT', message: /read the range again/ });
  await t.rejects(client.stack('none').range(), { code: 'NOT_FOUND' });
});

t.test('HTTP links the pages of a range', async (t) => {
  await client.stack('pages').pushMany(['a', 'b\n', { c: 1 }, 'd']);
  const first = await ask(port, '/v1/stacks/pages/range?start=1&limit=2&format=text');
  t.equal(first.text, '{"c":1}\nb\\n\n');
  const next = /^<(.*)>/.exec(String(first.headers['link']))![1]!;
  await client.stack('pages').push('e');
  t.equal((await ask(port, next)).text, 'a\n');
  await client.stack('pages').trim(2);
  t.equal((await ask(port, next)).status, 412);
});

t.test('a refused or mistaken call changes nothing', async (t) => {
  const stack = client.stack('full');
  await client.pushMany(
    upTo(4).map((n) => ['full', n] as const),
    { maxSize: 2, dropOldest: true },
  );
  await t.rejects(stack.pushMany([4, 5], { maxSize: 3 }), {
    code: 'LIMIT',
    outcome: 'not_applied',
    message: /maximum size of 3/,
  });
  await t.rejects(
    client.transaction((tx) => {
      tx.stack('full').trim(1);
      for (const n of [4, 5]) tx.stack('full').push(n, { maxSize: 2 });
    }),
    { code: 'LIMIT' },
  );
  for (const call of [
    () => stack.push(1, { dropOldest: true }),
    () => stack.push(1, { maxSize: 0, dropOldest: true }),
    () => stack.trim(-1),
    () => stack.trim(undefined as never),
    () => stack.trim(0, 99 as never),
    () => stack.clear(1 as never),
    () => stack.range({ start: 1 } as never),
    () => stack.move(other.stack('x')),
    () => stack.move('x', { waitMs: -1 }),
    () => stack.move('x', { maxSize: 1 } as never),
  ])
    await t.rejects(call(), { code: 'BAD_OPTION' });
  t.strictSame(await stack.range(), [3, 2]);
});

t.test('a move wakes a waiting pop', async (t) => {
  const waiting = other.stack('target').pop({ waitMs: 600_000 });
  await client.stack('source').push('x');
  t.equal(await client.stack('source').move('target'), 'x');
  t.equal(await waiting, 'x');
});

t.test('random transactions see their own changes, and commit what they saw', async (t) => {
  const rng = new Random(1);
  /** Top first. */
  const model: Record<string, number[]> = { a: [], b: [] };
  let last = 0;
  for (const name in model) await client.stack(name).create();
  for (let round = 0; round < 150; round++) {
    await client.transaction(
      async (tx) => {
        for (let step = 0; step < 10; step++) {
          const [name, to, n] = [pick(rng, ['a', 'b']), pick(rng, ['a', 'b']), below(rng, 8)];
          const [stack, values] = [tx.stack<number>(name), model[name]!];
          await pick<() => unknown>(rng, [
            () => {
              for (let i = 0; i < n; i++) {
                stack.push(++last);
                values.unshift(last);
              }
            },
            () => {
              stack.push(++last, { maxSize: n + 1, dropOldest: values.splice(n).length > 0 });
              values.unshift(last);
            },
            () => {
              if (n === 0) stack.clear();
              else stack.trim(n);
              values.splice(n);
            },
            async () => assert.equal(await stack.pop(), values.shift()),
            async () => assert.deepEqual([await stack.top(), await stack.size()], [values[0], values.length]),
            async () => assert.deepEqual(await stack.range(n >> 1, -2), values.slice(n >> 1, -1)),
            async () => {
              assert.equal(await stack.move(to), values[0]);
              model[to]!.unshift(...values.splice(0, 1));
            },
          ])();
        }
      },
      { maxAttempts: 1 },
    );
    for (const name in model) assert.deepEqual(await client.stack(name).range(), model[name]);
  }
  t.ok(last > 500);
});

t.test('a transaction reads from its view, and runs again if a deep value has changed', async (t) => {
  const deep = other.stack('deep');
  await deep.pushMany(upTo(3000));
  const seen: unknown[] = [];
  await client.transaction(async (tx) => {
    if (seen.push(...(await tx.stack('deep').range(-1))) === 1)
      await deep.push(1, { maxSize: 3000, dropOldest: true });
    tx.counter('c').add();
  });
  t.strictSame(seen, [0, 1]);

  for (let i = 0; i < 6; i++) await deep.push(new Uint8Array(1 << 20));
  await t.rejects(
    client.transaction(async (tx) => tx.counter('c').add((await tx.stack('deep').range()).length)),
    { code: 'LIMIT', message: /4 MiB from stacks/ },
  );
  const all: unknown[] = [];
  await client.transaction(async (tx) => {
    for await (const value of tx.stack('deep').values()) if (all.push(value) === 1) await deep.clear();
  });
  t.equal(all.length, 3006);
});

t.test('over its quota, a history stays usable, and a trim makes room', async (t) => {
  const limited = Client.local(nodeWithin(node, new Scope({ namespace: 'small', quota: new Quota(50_000) })));
  const [stack, value] = [limited.stack('s'), 'x'.repeat(500)];
  await stack.pushMany(upTo(101).map(() => value));
  await t.rejects(stack.push(value), { code: 'MEMORY_FULL' });
  await t.rejects(stack.push(value, { maxSize: 200, dropOldest: true }), { code: 'MEMORY_FULL' });
  t.equal(await stack.push(value, { maxSize: 101, dropOldest: true }), 101);
  t.equal(await stack.move('undone'), value);
  t.equal(await stack.trim(10), 90);
  t.equal(await stack.push(value), 11);
});
