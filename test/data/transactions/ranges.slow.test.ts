// @shares-process
import assert from 'node:assert/strict';
import t from '../../support/tap.ts';
import { Client, CordwoodError, type Transaction } from '../../../lib/client.ts';
import { MAX_CLEARED_KEYS } from '../../../lib/data/maps/operations.ts';
import { startOneNode } from '../../support/cluster/one-node.ts';
import { Random } from '../../support/random.ts';

const client = Client.local(await startOneNode(t));
const byBytes = (a: string, b: string): number => Buffer.compare(Buffer.from(a), Buffer.from(b));
const LETTERS = ['a', 'b', 'c', '\uffff', '😀'];

function draw(random: Random) {
  const key = (): string => Array.from({ length: 1 + random.below(3) }, () => random.pick(LETTERS)).join('');
  const maybe = <T>(value: T): T | undefined => (random.below(3) === 0 ? value : undefined);
  const prefix = maybe(random.pick(LETTERS)) ?? '';
  const options = {
    after: maybe(key()),
    before: maybe(key()),
    reverse: random.below(2) === 0,
    limit: maybe(random.below(40)),
  };
  const { after, before, reverse } = options;
  const isInRange = (one: string): boolean =>
    one.startsWith(prefix) &&
    (after === undefined || byBytes(one, after) > 0) &&
    (before === undefined || byBytes(one, before) < 0);
  const order = (a: string, b: string): number => (reverse ? byBytes(b, a) : byBytes(a, b));
  return { key, prefix, options, isInRange, order };
}

async function fill(name: string, key: () => string): Promise<Map<string, number>> {
  const model = new Map(Array.from({ length: 150 }, (_, value) => [key(), value]));
  await client.map(name).transact({ changes: [...model].map(([key, value]) => ({ key, value })) });
  return model;
}

t.test('a list has its bounds, order and limit, and sees what its loop changes', async (t) => {
  let listed = 0;
  for (let seed = 1; seed <= 80; seed++) {
    const random = new Random(seed);
    const { key, prefix, options, isInRange, order } = draw(random);
    const model = await fill(`own ${seed}`, key);
    const work = async (tx: Transaction): Promise<void> => {
      const map = tx.map<number>(`own ${seed}`);
      const change = (): void => {
        const [one, kind] = [key(), random.below(20)];
        if (kind < 10) map.put(one, -kind - 1);
        else if (kind < 19) map.delete(one);
        else map.clear(one);
        if (kind < 10) model.set(one, -kind - 1);
        else
          for (const other of model.keys())
            if (kind < 19 ? other === one : other.startsWith(one)) model.delete(other);
      };
      for (let i = random.below(5); i > 0; i--) change();
      let [last, count]: [string | undefined, number] = [undefined, 0];
      const next = (): string | undefined =>
        [...model.keys()]
          .filter((one) => isInRange(one) && (last === undefined || order(one, last) > 0))
          .sort(order)[0];
      for await (const entry of map.list(prefix, options)) {
        assert.deepEqual(entry, { key: next(), value: model.get(entry.key) }, `seed ${seed}`);
        [last, count] = [entry.key, count + 1];
        if (random.below(3) === 0) change();
      }
      assert(count === options.limit || next() === undefined, `seed ${seed} has ended early`);
      assert.equal(await map.count(), model.size);
      map.put('a', 0);
      model.set('a', 0);
      listed += count;
    };
    await client.transaction(work, { maxAttempts: 1 });
    const stored = new Map<string, unknown>();
    for await (const entry of client.map(`own ${seed}`).list()) stored.set(entry.key, entry.value);
    assert.deepEqual(stored, model);
  }
  t.ok(listed > 1500, `${listed} entries`);
});

t.test('a list conflicts with the changes in the range that it has passed, and with no others', async (t) => {
  const outcomes = { conflicts: 0, commits: 0 };
  const model = await fill('passed', draw(new Random(0)).key);
  for (let seed = 1; seed <= 250; seed++) {
    const random = new Random(seed);
    const { key, prefix, options, isInRange, order } = draw(random);
    const keys: string[] = [];
    let changed = '';
    const work = async (tx: Transaction): Promise<void> => {
      for await (const entry of tx.map('passed').list(prefix, options)) keys.push(entry.key);
      changed = random.pick([key(), key(), keys[0], keys.at(-1), keys[31], options.after]) ?? key();
      if (model.has(changed) && random.below(2) === 0 && model.delete(changed))
        await client.map('passed').delete(changed, { independent: true });
      else await client.map('passed').put(changed, model.set(changed, seed).size, { independent: true });
      tx.counter('passed').add();
    };
    const hasConflict = await client.transaction(work, { maxAttempts: 1 }).then(
      () => false,
      (error: unknown) => CordwoodError.is(error) && error.code === 'CONFLICT',
    );
    const isPassed =
      isInRange(changed) &&
      (keys.length !== options.limit || (keys.length > 0 && order(changed, keys.at(-1)!) <= 0));
    // A condition includes its last key, so the bound itself counts, too.
    if (changed !== options.before) assert.equal(hasConflict, isPassed, `seed ${seed}`);
    outcomes[hasConflict ? 'conflicts' : 'commits']++;
  }
  t.ok(outcomes.conflicts > 50 && outcomes.commits > 50, JSON.stringify(outcomes));
});

t.test('an entry has its revision and expiry, and a put can keep the expiry', async (t) => {
  const map = client.map<number>('sessions');
  await map.put('ann', 1, { ttlMs: 600_000 });
  const before = (await map.entry('ann'))!;
  await client.transaction(async (tx) => {
    const own = tx.map('sessions');
    t.strictSame([await own.entry('ann'), await own.entry('bob')], [before, undefined]);
    own.put('ann', 2, { keepTtl: true, ttlMs: 5, ifRevision: before.revision });
    own.put('bob', 2, { keepTtl: true });
    own.put('eve', 2, { keepTtl: true, ttlMs: 600_000 });
    t.strictSame(await own.entry('ann'), { key: 'ann', value: 2 });
  });
  await map.put('ann', 3, { keepTtl: true });
  const ends = await Promise.all(['ann', 'bob', 'eve'].map(async (key) => (await map.entry(key))!.endMs));
  t.strictSame([ends[0], ends[1], ends[2]! >= before.endMs!], [before.endMs, undefined, true]);
  await map.transact({ changes: [{ key: 'ann', value: 4 }] });
  t.equal((await map.entry('ann'))!.endMs, undefined);
});

t.test('a clear is atomic, up to its limit', async (t) => {
  const map = client.map('many');
  await map.transact({
    changes: Array.from({ length: MAX_CLEARED_KEYS }, (_, n) => ({ key: `k${n}`, value: 0 })),
  });
  await map.put('other', 0);
  await t.rejects(
    client.transaction((tx) => tx.map('many').clear()),
    { code: 'LIMIT', message: /clear outside/ },
  );
  for (const prefix of ['', undefined])
    await t.rejects(
      client.transaction((tx) => tx.map('many').clear(prefix)),
      { message: /omit it to delete all keys|pass no argument/ },
    );
  await client.transaction((tx) => {
    tx.map('many').put('k gone', 1);
    tx.map('many').clear('k');
    tx.map('many').put('k new', 1);
  });
  t.strictSame([await map.count(), await map.get('k new')], [2, 1]);
});

t.test('jobs are cancelled with the other changes, or not at all', async (t) => {
  const queue = client.queue('reminders');
  await queue.push('a', { key: 'ann' });
  const id = await queue.push('b');
  const cancel = (tx: Transaction): void =>
    ['ann', id, 'nobody'].forEach((job) => tx.queue('reminders').cancel(job));
  await t.rejects(
    client.transaction((tx) => (cancel(tx), tx.requireLock({ name: 'none', token: 1 }))),
    { code: 'CONFLICT' },
  );
  t.equal((await queue.status())!.waiting, 2);
  await client.transaction(cancel);
  t.equal((await queue.status())!.waiting, 0);
});
