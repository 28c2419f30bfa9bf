// @shares-process
import t from '../../../support/tap.ts';
import { Client, type MapEvent, ReplicatedMap } from '../../../../lib/client.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { until } from '../../../support/until.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';

const node = await startOneNode(t);
const client = Client.local(node);

async function take<T>(events: AsyncIterator<T, void>, count: number): Promise<T[]> {
  const taken: T[] = [];
  while (taken.length < count) {
    const { value, done } = await events.next();
    if (done === true) break;
    taken.push(value);
  }
  return taken;
}

const texts = (events: readonly MapEvent[]): string[] =>
  events.map((event) =>
    event.type === 'put'
      ? `${event.key}=${String(event.value)}`
      : event.type === 'delete'
        ? `-${event.key}`
        : 'progress',
  );

t.test('a ReplicatedMap has the usual methods of a map', async (t) => {
  const users = client.map<{ age: number }>('users');
  t.equal(await users.get('ann'), undefined);
  t.equal(await users.entry('ann'), undefined);
  const revision = await users.put('ann', { age: 5 });
  t.strictSame(await users.get('ann'), { age: 5 });
  t.strictSame(await users.entry('ann'), { key: 'ann', value: { age: 5 }, revision });
  await t.rejects(users.put('ann', { age: 6 }, { ifRevision: 0 }), {
    code: 'CONFLICT',
    outcome: 'not_applied',
    message: `the key has revision ${revision}, but it must not exist yet`,
  });
  const next = await users.put('ann', { age: 6 }, { ifRevision: revision, ttlMs: 60_000 });
  t.ok(next > revision);
  t.ok((await users.entry('ann'))!.endMs! > 60_000);
  await t.rejects(users.delete('ann', { ifRevision: revision }), { code: 'CONFLICT' });
  t.equal(await users.delete('ann', { ifRevision: next }), true);
  t.equal(await users.delete('ann'), false);
  await t.rejects(users.put('', { age: 1 }), { code: 'BAD_COMMAND' });
  await t.rejects(users.put(5 as never, { age: 1 }), TypeError);
  await t.rejects(users.put('a', { age: 1 }, { ttlMs: 0.5 }), { code: 'BAD_COMMAND' });
});

t.test('lists, counts and the names of maps are fetched in pages', async (t) => {
  const map = client.map<number>('pages');
  await Promise.all(Array.from({ length: 25 }, (_, i) => map.put(`k${10 + i}`, i)));
  const keys: string[] = [];
  for await (const { key } of map.list('k2', { pageSize: 4 })) keys.push(key);
  t.equal(keys.join(), 'k20,k21,k22,k23,k24,k25,k26,k27,k28,k29');
  t.equal(await map.count(), 25);
  t.equal(await map.count('k2'), 10);
  const names: unknown[] = [];
  for await (const info of client.maps('pag')) names.push(info);
  t.strictSame(names, [{ name: 'pages', size: 25 }]);
  await t.rejects(map.list('', { pageSize: 0 }).next(), RangeError);
});

t.test('a transaction changes several maps or none', async (t) => {
  const stock = client.map<number>('stock');
  const orders = client.map<string>('orders');
  const revision = await stock.put('apple', 2);
  const order = {
    conditions: [{ key: 'apple', revision }],
    changes: [
      { key: 'apple', value: 1 },
      { map: 'orders', key: '1', value: 'apple' },
      { map: 'orders', key: '0', delete: true as const },
    ],
  };
  const done = await stock.transact(order);
  t.strictSame(await orders.entry('1'), { key: '1', value: 'apple', revision: done });
  await t.rejects(stock.transact(order), { code: 'CONFLICT', message: /^Condition 1 does not hold/ });
  await t.rejects(stock.transact({ changes: [{ key: 'a' } as never] }), TypeError);
});

t.test('a watch reports each change once, from the requested revision on', async (t) => {
  const map = client.map('watched');
  const first = await map.put('a/1', 1);
  const later = map.watch('a/');
  const all = map.watch('', { after: first - 1 });
  const listed = map.watch('a/', { initial: true, progress: true });
  // The position of the first watch is asked for at once.
  await map.put('b', 2);
  await map.transact({
    changes: [
      { key: 'a/2', value: 3 },
      { key: 'a/1', delete: true },
      { key: 'a/3', delete: true },
    ],
  });
  t.strictSame(texts(await take(later, 2)), ['a/2=3', '-a/1']);
  t.strictSame(texts(await take(all, 4)), ['a/1=1', 'b=2', 'a/2=3', '-a/1']);
  t.strictSame(texts(await take(listed, 2)), ['a/2=3', 'progress']);
  const next = take(listed, 2);
  await map.put('c', 0);
  await map.put('a/2', 4);
  t.strictSame(texts(await next), ['a/2=4', 'progress']);
  const ended = all.next();
  await map.put('d', 1, { ttlMs: 1 });
  t.strictSame(texts([(await ended).value as MapEvent]), ['c=0']);
  t.strictSame(texts(await take(all, 3)), ['a/2=4', 'd=1', '-d'], 'an entry that ends is deleted');
});

t.test('a watch ends when its signal aborts, and refuses invalid positions', async (t) => {
  const map = client.map('watched');
  const ending = new AbortController();
  const waiting = map.watch('', { signal: ending.signal }).next();
  ending.abort();
  await t.rejects(waiting, { code: 'ABORTED' });
  t.throws(() => map.watch('', { after: -1 }), RangeError);
  t.throws(() => map.watch('', { after: 1, initial: true }), RangeError);
});

t.test('a list and its watch show every change while others write', async (t) => {
  const map: ReplicatedMap<number> = client.map('busy');
  const expected = new Map<string, number>();
  const write = async (worker: number): Promise<void> => {
    for (let i = 0; i < 300; i++) {
      const key = `${worker}/${i % 40}`;
      if (i % 7 === 6) {
        await map.delete(key);
        expected.delete(key);
      } else {
        await map.put(key, i);
        expected.set(key, i);
      }
    }
  };
  const seen = new Map<string, number>();
  const revisions = new Map<string, number>();
  const writing = Promise.all([1, 2, 3].map(write)).then(() => map.put('end', 1));
  await until('some entries', async () => (await map.count()) > 20);
  for await (const event of map.watch('', { initial: true })) {
    if (event.type === 'progress') continue;
    if (event.revision <= (revisions.get(event.key) ?? 0)) t.fail(`${event.key} went back`);
    revisions.set(event.key, event.revision);
    if (event.key === 'end') break;
    if (event.type === 'put') seen.set(event.key, event.value);
    else seen.delete(event.key);
  }
  await writing;
  t.strictSame(Object.fromEntries(seen), Object.fromEntries(expected));
});

t.test('the events of a watch can be destructured, as the manual shows', async (t) => {
  const stock = client.map<number>('destructured');
  await stock.put('pear', 2);
  for await (const { type, key, value } of stock.watch('', { initial: true })) {
    t.strictSame([type, key, value], ['put', 'pear', 2]);
    break;
  }
});

t.test('a Buffer comes back as a Buffer', async (t) => {
  const gif = Buffer.from('GIF89a');
  const files = client.map<Buffer>('buffers');
  await files.put('a', gif);
  t.equal((await files.get('a'))!.toString('base64'), 'R0lGODlh');
  t.strictSame((await files.entry('a'))!.value, gif);
  t.strictSame((await take(files.list(), 1))[0]!.value, gif);
  t.strictSame((await take(files.watch('', { after: 0 }), 1))[0]!.value, gif);

  const nested = { files: [gif, { large: Buffer.alloc(1000, 1) }], at: new Date(5), none: null };
  await client.map('buffers').put('b', nested);
  t.strictSame(await client.map('buffers').get('b'), nested);
  await client.queue('buffers').push(nested);
  t.strictSame((await client.queue('buffers').take())!.value, nested);

  await client.stack('buffers').push(new Uint8Array([1]));
  t.strictSame(await client.stack('buffers').pop(), Buffer.of(1));
});

t.test('a map or a prefix is cleared in pieces, once for each key, and watchers hear of it', async (t) => {
  const map = client.map('cleared');
  const keys = ['a', ...Array.from({ length: 1200 }, (_, i) => `b/${i}`), 'c'];
  await client.map('cleared2').put('b/1', 1);
  const after = await map.transact({ changes: keys.map((key) => ({ key, value: 1, ttlMs: 600_000 })) });
  await t.rejects(map.clear(''), { code: 'BAD_OPTION' }, 'an empty prefix may be a mistake');
  await t.rejects(map.clear('b/', { ifLock: { name: 'nobody', token: 1 } }), { code: 'CONFLICT' });
  t.equal(await map.clear('b/', { idempotencyKey: 'clear' }), 1200);
  const watch = map.watch('', { after });
  const events = await take(watch, 1200);
  await watch.return();
  t.strictSame([...new Set(events.map(({ type }) => type))], ['delete']);
  t.equal(new Set(events.map(({ revision }) => revision)).size, 3);
  await map.put('b/new', 1);
  t.equal(await map.clear('b/', { idempotencyKey: 'clear' }), 1200, 'a repetition gets the first answer');
  t.equal(await map.clear(), 3, 'and deletes nothing');
  t.strictSame([await map.count(), await client.map('cleared2').count()], [0, 1]);
});

t.test('a watch outlasts a time without a leader also while it lists the entries', async (t) => {
  const keys = Array.from({ length: 1001 }, (_, i) => `k${1000 + i}`);
  await client.map('listed').transact({ changes: keys.map((key) => ({ key, value: 1 })) });
  const calls = client.partCalls;
  let reads = 0;
  const read: typeof calls.read = (...request) =>
    ++reads === 2 ? Promise.reject(new CordwoodError('NO_LEADER', 'none yet')) : calls.read(...request);
  const watch = new ReplicatedMap({ ...calls, read }, 'listed').watch('', { initial: true });
  const events = await take(watch, keys.length);
  await watch.return();
  t.strictSame(
    events.map(({ key }) => key),
    keys,
  );
});
