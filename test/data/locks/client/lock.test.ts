// @shares-process
import t from '../../../support/tap.ts';
import { LockOp } from '../../../../lib/data/locks/operations.ts';
import { Client, type HeldLock } from '../../../../lib/client.ts';
import type { StandardSchema } from '../../../../lib/util/standard-schema.ts';
import { until } from '../../../support/until.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';

const node = await startOneNode(t);
const client = Client.local(node);
const other = Client.local(node);

const waitingFor = async (name: string, count: number): Promise<void> => {
  await until(`${count} wait for ${name}`, async () => (await client.lock(name).state()).waiting === count);
};

t.test('one client at a time holds a lock, with growing tokens and in the order of arrival', async (t) => {
  const order: number[] = [];
  const tokens: number[] = [];
  let inside = 0;
  const first = await client.lock('printer').acquire();
  const others: Promise<void>[] = [];
  for (let i = 0; i < 5; i++) {
    const lock = (i % 2 === 0 ? client : other).lock('printer');
    others.push(
      lock.run(async (held) => {
        t.equal(++inside, 1);
        order.push(i);
        tokens.push(held.token);
        await client.counter('work').add();
        inside--;
      }),
    );
    await waitingFor('printer', i + 1);
  }
  t.equal(order.length, 0);
  t.equal(await first.release(), true);
  await Promise.all(others);
  t.strictSame(order, [0, 1, 2, 3, 4]);
  t.strictSame(
    tokens,
    tokens.toSorted((a, b) => a - b),
  );
  t.ok(tokens[0]! > first.token);
  t.strictSame(await client.lock('printer').state(), {
    revision: (await client.lock('printer').state()).revision,
    waiting: 0,
    holders: [],
  });
});

t.test('a waiter renews its claim past a write that waits, and keeps its place', async (t) => {
  await using own = Client.local(node, { timeoutMs: 60_000 });
  const first = await client.lock('line').acquire();
  const waiter = own.lock('line').acquire({ ttlMs: 1500 });
  await waitingFor('line', 1);
  const validated = Promise.withResolvers<{ value: unknown }>();
  const schema: StandardSchema = {
    '~standard': { version: 1, vendor: 'test', validate: () => validated.promise },
  };
  const slow = own.map('slow', { schema }).put('key', 1);
  const later = other.lock('line').acquire();
  await waitingFor('line', 2);
  await client.map('clock').put('lease', 0, { ttlMs: 2500 });
  await until('a lease has passed', async () => (await client.map('clock').get('lease')) === undefined);
  t.equal((await client.lock('line').state()).waiting, 2);
  validated.resolve({ value: 1 });
  await slow;
  await first.release();
  const held = await waiter;
  await held.release();
  const last = await later;
  t.ok(held.token < last.token);
  await last.release();
});

t.test('a client can give up at once or after a while', async (t) => {
  const lock = client.lock('busy');
  await using held = await lock.acquire();
  t.ok(held.remainingMs > 0);
  t.equal(await other.lock('busy').tryAcquire(), null);
  t.equal(await other.lock('busy').tryAcquire({ waitMs: 20 }), null);
  await t.rejects(other.lock('busy').acquire({ waitMs: 20 }), { code: 'CONFLICT', outcome: 'not_applied' });
  const ending = new AbortController();
  const waiting = other.lock('busy').acquire({ signal: ending.signal });
  await waitingFor('busy', 1);
  ending.abort();
  await t.rejects(waiting, { code: 'ABORTED' });
  await waitingFor('busy', 0);
});

t.test('a lock is released when the work fails, and a result is returned', async (t) => {
  const lock = client.lock('work');
  await t.rejects(
    lock.run(() => {
      throw new Error('out of paper');
    }),
    /out of paper/,
  );
  t.equal(await lock.run(async () => 5, { waitMs: 0 }), 5);
});

t.test('a holder learns that its lock is lost', async (t) => {
  const held = await client.lock('renewed').acquire({ ttlMs: 1000 });
  const lock = other.lock('renewed');
  const { owner } = (await lock.state()).holders[0]!;
  // As an operator does who knows that the holder hangs.
  await other.send([LockOp.release, 'renewed', owner]);
  await until('the holder knows', () => held.signal.aborted);
  t.match(held.signal.reason, { code: 'CONFLICT', message: /"renewed" is lost/ });
  t.equal(held.remainingMs, 0);
  t.equal(await held.release(), false);
});

t.test('a holder loses its lock when its client closes', async (t) => {
  const closing = Client.local(node);
  const held = await closing.lock('closed').acquire({ ttlMs: 300 });
  await closing.close();
  await until('the holder knows', () => held.signal.aborted);
  const next = await client.lock('closed').acquire();
  t.ok(next.token > held.token);
  await next.release();
});

t.test('a semaphore can have several holders', async (t) => {
  const seats = client.semaphore('seats', 3);
  const held: HeldLock[] = [];
  for (let i = 0; i < 3; i++) held.push(await seats.acquire());
  t.equal(await seats.tryAcquire(), null);
  const next = seats.acquire();
  await waitingFor('seats', 1);
  await held[1]!.release();
  held[1] = await next;
  t.strictSame(
    (await seats.state()).holders.map(({ token }) => token).toSorted((a, b) => a - b),
    held.map(({ token }) => token).toSorted((a, b) => a - b),
  );
  const names: unknown[] = [];
  for await (const info of client.locks('sea')) names.push(info);
  t.strictSame(names, [{ name: 'seats', holders: 3, waiting: 0 }]);
  await Promise.all(held.map((each) => each.release()));
});

t.test('others can see who leads', async (t) => {
  const election = client.election<{ port: number }>('scheduler');
  t.equal(await election.leader(), null);
  const seen: unknown[] = [];
  const ending = new AbortController();
  const observed = (async () => {
    for await (const leader of other.election<{ port: number }>('scheduler').observe(ending))
      seen.push(leader === null ? null : leader.value.port);
  })();
  await until('nobody leads', () => seen.length === 1);
  const first = await election.campaign({ port: 1 });
  t.match(await other.election('scheduler').leader(), { token: first.token, value: { port: 1 } });
  await until('the first', () => seen.length === 2);
  const second = other.election('scheduler').campaign({ port: 2 });
  await waitingFor('scheduler', 1);
  await t.rejects(election.campaign({ port: 3 }, { waitMs: 0 }), { code: 'CONFLICT' });
  await first.release();
  await until('the second', () => seen.length === 3);
  await (await second).release();
  await until('nobody again', () => seen.length === 4);
  t.strictSame(seen, [null, 1, 2, null]);
  ending.abort();
  await t.rejects(observed, { code: 'ABORTED' });
});

t.test('invalid options are refused', async (t) => {
  const lock = client.lock('wrong');
  await t.rejects(lock.acquire({ waitMS: 5 } as never), { code: 'BAD_OPTION', message: /waitMs/ });
  await t.rejects(lock.acquire({ ttlMs: 5 }), { code: 'BAD_OPTION' });
  await t.rejects(client.lock('').acquire(), { code: 'BAD_COMMAND' });
  await t.rejects(client.semaphore('x', 0).acquire(), { code: 'BAD_COMMAND' });
  await t.rejects(client.election('x').campaign('v'.repeat(5000)), { code: 'BAD_COMMAND' });
});

t.test('changes of a map can be limited to the holder of a lock', async (t) => {
  const map = client.map('guarded');
  const first = await client.lock('guard').acquire();
  const revision = await map.put('a', 1, { ifLock: first });
  await map.transact({ ifLock: first, changes: [{ key: 'b', value: 1 }] });
  await first.release();
  await using second = await other.lock('guard').acquire();
  await map.put('a', 2, { ifLock: second, ifRevision: revision });
  const refused = { code: 'CONFLICT', outcome: 'not_applied', message: /"guard" is not held/ };
  await t.rejects(map.put('a', 3, { ifLock: first }), refused);
  await t.rejects(map.delete('a', { ifLock: first }), refused);
  await t.rejects(map.transact({ ifLock: first, changes: [{ key: 'b', delete: true }] }), refused);
  t.strictSame([await map.get('a'), await map.get('b')], [2, 1]);
  t.equal(await map.delete('a', { ifLock: second }), true);
  await t.rejects(map.put('a', 1, { ifLock: {} as never }), TypeError);
});

t.test('no change ignores a condition', async (t) => {
  const map = client.map('fenced');
  const held = await client.lock('fence').acquire();
  const fenced = { ifLock: held, timeoutMs: 60_000 };
  await map.transact({ changes: [{ key: 'a', value: 1 }] }, fenced);
  await map.transact({ changes: [{ key: 'b', value: 1 }], ifLock: held }, fenced);
  t.equal(await map.clear('b', fenced), 1);
  await held.release();
  await t.rejects(map.transact({ changes: [{ key: 'a', value: 2 }] }, fenced), { code: 'CONFLICT' });
  await t.rejects(client.topic('fenced').publish(1, fenced), { code: 'CONFLICT' });
  const refused = { code: 'BAD_OPTION', message: /ifLock|ifRevision/ };
  await t.rejects(map.transact({ changes: [], ifLock: { name: 'other', token: 1 } }, fenced), refused);
  await t.rejects(client.stack('fenced').push(1, fenced), refused);
  await t.rejects(client.queue('fenced').push(1, fenced), refused);
  await t.rejects(client.counter('fenced').add(1, fenced), refused);
  await t.rejects(map.clear('a', { ifRevision: 1 } as never), refused);
  await t.rejects(map.get('a', fenced), refused);
  t.equal(await map.get('a'), 1);
});
