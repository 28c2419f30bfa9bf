// @shares-process
// What needs a lost page fails alone and without a rewind, and scans go past it.
import assert from 'node:assert/strict';
import t from '../../support/tap.ts';
import { unlessLost } from '../../../lib/bytes/paging/bad-pages.ts';
import type { Place } from '../../../lib/bytes/paging/pool-content.ts';
import { BullConnection } from '../../../lib/extensions/bullmq/client/bull-connection.ts';
import { WorkerCalls } from '../../../lib/extensions/bullmq/client/worker-calls.ts';
import { BULL_OP } from '../../../lib/extensions/bullmq/state/calls.ts';
import type { HeldLock } from '../../../lib/data/locks/client/held-lock.ts';
import type { Lock } from '../../../lib/data/locks/client/lock.ts';
import { LockOp } from '../../../lib/data/locks/operations.ts';
import { JobStore } from '../../../lib/data/queues/state/job-store.ts';
import type { JobTables } from '../../../lib/data/queues/state/job-tables.ts';
import { workOf } from '../../../lib/machine/lookups.ts';
import { beforeFinalizing, DamagedCluster, keyOf, upTo, withoutRounds } from '../support/damaged-cluster.ts';
import { isLeafOf, rot } from '../support/rot.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const HOUR_MS = 3_600_000;
const SOME = ['DATA_LOST', 'ok'];
const { store, tables } = new JobStore();
const ownerOf = (name: keyof JobTables): number => store.maps.indexOf(tables[name]);

async function codesOf(cluster: DamagedCluster, calls: Promise<unknown>[]): Promise<string[]> {
  const ends = await cluster.one(Promise.allSettled(calls));
  const codes = ends.map((end) =>
    end.status === 'fulfilled' ? 'ok' : (end.reason as { code: string }).code,
  );
  return [...new Set(codes)].sort();
}

async function restart(cluster: DamagedCluster): Promise<void> {
  cluster.nodes[0]!.crash(true);
  await cluster.done([cluster.client.counter('c').add(1)]);
  await cluster.lostInBackup();
  await cluster.simulation.run(500);
}

/** Loses pages of a part, and lets the node find that out. */
async function lose(cluster: DamagedCluster, name: string, isHit: (place: Place) => boolean): Promise<void> {
  await cluster.saveAll();
  assert.ok(
    rot(cluster.leader, (place, { part }) => part.machine.name === name && isHit(place), 20, 0x55, 20) > 0,
  );
  await restart(cluster);
}

const leaf =
  (table: number, end: 'first' | 'last') =>
  (place: Place): boolean =>
    isLeafOf(place, table, end === 'first' ? '' : '\xff');

for (const [table, name] of ['locks', 'claims', 'places', 'timers'].entries())
  t.test(`locks have lost a page of their ${name}`, async (t) => {
    const cluster = new DamagedCluster(1);
    const all = (op: number, ...more: unknown[]): Promise<string[]> =>
      codesOf(
        cluster,
        upTo(120).map((n) => cluster.client.send([op, keyOf(n) + 'x'.repeat(100), ...more])),
      );
    t.strictSame(await all(LockOp.acquire, 'a', HOUR_MS, true), ['ok']);
    await all(LockOp.renew, 'a', HOUR_MS);
    await lose(cluster, 'lock', leaf(table, 'first'));
    // The first timer is always read, which pauses the timers of all locks.
    const rewinds = name === 'timers' ? cluster.count('rewinds') : 0;
    t.strictSame(
      await all(LockOp.renew, 'a', HOUR_MS),
      name === 'claims' || name === 'timers' ? SOME : ['ok'],
    );
    t.strictSame(await all(LockOp.acquire, 'b', HOUR_MS, true), name === 'timers' ? ['DATA_LOST'] : SOME);
    t.strictSame(await all(LockOp.release, 'a'), SOME);
    t.equal(cluster.count('rewinds'), rewinds);
  });

t.test('a new claim that belongs on a lost page outlasts queries and snapshots', async (t) => {
  const cluster = new DamagedCluster(1);
  const lock = (name: string): Lock => cluster.client.lock(name);
  await cluster.one(lock('old').acquire({ ttlMs: HOUR_MS }));
  // This moves the claim to the pages.
  await cluster.one(lock('old').tryAcquire());
  await lose(cluster, 'lock', leaf(1, 'first'));
  const held = await cluster.one(lock('new').acquire({ ttlMs: HOUR_MS }));
  t.strictSame(await codesOf(cluster, [cluster.client.ask([LockOp.holders, 'new'])]), ['ok']);
  await cluster.saveAll();
  await restart(cluster);
  t.strictSame(await codesOf(cluster, [lock('new').tryAcquire()]), ['DATA_LOST']);
  t.equal(await cluster.one(held.release()), true);
  await cluster.one(lock('new').acquire());
  await cluster.one(cluster.client.admin.discardLost());
  t.notOk(await cluster.one(lock('new').tryAcquire()));
  t.equal(cluster.count('rewinds'), 0);
});

for (const [isOwn, isFinalized] of [
  [true, true],
  [false, true],
  [true, false],
  [false, false],
])
  t.test(
    `a page of claims is repaired after a snapshot of ${isOwn ? 'its node' : 'the peers'}, finalized: ${isFinalized}`,
    async (t) => {
      withoutRounds(t);
      const cluster = new DamagedCluster(3, isFinalized ? {} : { features: beforeFinalizing });
      const acquire = (name: string): Promise<HeldLock> =>
        cluster.one(cluster.client.lock(name).acquire({ ttlMs: HOUR_MS }));
      await acquire('old');
      await cluster.one(cluster.client.lock('old').tryAcquire());
      await cluster.saveAll();
      const held = await acquire('new');
      const victim = cluster.nodes.find((node) => node !== cluster.leader)!;
      for (const node of cluster.nodes) if ((node === victim) === isOwn) await cluster.save(node);
      t.ok(rot(victim, ({ owner }, { part }) => part.machine.name === 'lock' && owner === 1, 20, 0x55, 20));
      victim.crash(true);
      victim.start();
      await cluster.simulation.run(3000);
      await cluster.one(cluster.client.lock('old').tryAcquire());
      await cluster.simulation.run(3000);
      t.ok(await cluster.one(held.release()));
      await cluster.verify();
    },
  );

t.test('a lost page of expiry times fails only the puts and counts that need it', async (t) => {
  for (const [part, table] of [
    ['map', 1],
    ['counter', 2],
  ] as const) {
    const cluster = new DamagedCluster(1);
    const { client } = cluster;
    const expiring = (key: string, ttlMs: number): Promise<unknown> =>
      part === 'map'
        ? client.map('v').put(key, 1, { ttlMs })
        : client.rateLimiter('r', { limit: 9, perMs: ttlMs }).take(key);
    await cluster.done(upTo(300).map((n) => expiring(keyOf(n), HOUR_MS)));
    await lose(cluster, part, leaf(table, 'last'));
    t.strictSame(
      await codesOf(
        cluster,
        upTo(9).map((n) => expiring(`late ${n}`, HOUR_MS)),
      ),
      ['DATA_LOST'],
    );
    t.strictSame(await codesOf(cluster, [expiring('early', 60_000), client.map('v').put('plain', 1)]), [
      'ok',
    ]);
    if (part === 'map') {
      const deleted = client.transaction((tx) => tx.map('v').delete(keyOf(299)));
      t.strictSame(await codesOf(cluster, [deleted]), ['DATA_LOST']);
    }
    t.equal(cluster.count('rewinds'), 0);
  }
});

for (const [what, isHit] of [
  ['a schedule', ({ owner, span }: Place) => owner === ownerOf('schedules') && span !== null],
  ['a page of schedules', leaf(ownerOf('schedules'), 'first')],
  ['the page for the jobs of a schedule', leaf(ownerOf('waiting'), 'first')],
] as const)
  t.test(`other schedules and reports continue without ${what}`, async (t) => {
    const cluster = new DamagedCluster(1);
    const [a, b, c] = [cluster.client.queue('a'), cluster.client.queue('b'), cluster.client.queue('c')];
    await cluster.one(a.schedule('s', { everyMs: HOUR_MS }, 'x'.repeat(3000)));
    await cluster.done(
      upTo(50).flatMap((n) => [
        b.schedule(`${n}`, { everyMs: HOUR_MS }, 'x'.repeat(200)),
        b.push('x'.repeat(200)),
      ]),
    );
    await lose(cluster, 'queue', isHit);
    await codesOf(
      cluster,
      [a, c].map((queue) => queue.schedule('cron', { cron: '* * * * * *' }, 7)),
    );
    for (const _ of upTo(2)) {
      await cluster.simulation.run(1200);
      await cluster.one((await cluster.one(c.take()))!.ack());
    }
    const names: string[] = [];
    const end = unlessLost(() => {
      for (const { name } of workOf(cluster.leader.raft![INTERNALS].state.machine, {
        timeMs: 0,
        waiters: null,
      }))
        names.push(name);
    });
    t.match([names.at(-1), end], ['c', { code: 'DATA_LOST' }]);
    t.equal(cluster.count('rewinds'), 0);
  });

for (const table of ['taken', 'keys', 'takes'] as const)
  t.test(`workers of a queue that has lost a page of "${table}"`, async (t) => {
    const cluster = new DamagedCluster(1);
    const queue = cluster.client.queue('q');
    await cluster.done(upTo(100).map((n) => queue.push(n, { key: keyOf(n) + 'x'.repeat(150) })));
    const jobs = await cluster.one(queue.takeMany(100, { leaseMs: HOUR_MS }));
    await lose(cluster, 'queue', leaf(ownerOf(table), 'first'));
    const [a, b, c] = jobs.splice(0, 3);
    t.strictSame(await codesOf(cluster, [a!.extend(), b!.fail('no'), c!.giveBack()]), [
      table === 'keys' ? 'ok' : 'DATA_LOST',
    ]);
    t.strictSame(await codesOf(cluster, [queue.cancel(a!.id)]), [table === 'taken' ? 'DATA_LOST' : 'ok']);
    t.strictSame(
      await codesOf(
        cluster,
        jobs.map((job) => job.ack()),
      ),
      table === 'takes' ? ['DATA_LOST'] : SOME,
    );
    t.equal(cluster.count('rewinds'), 0);
  });

for (const table of ['extras', 'groups', 'turns', 'ranks'] as const)
  t.test(`a queue with groups has lost its page of "${table}"`, async (t) => {
    const cluster = new DamagedCluster(1);
    const queue = cluster.client.queue('q');
    await cluster.one(queue.push(1, { group: 'old' }));
    await lose(cluster, 'queue', leaf(ownerOf(table), 'first'));
    t.strictSame(await codesOf(cluster, [queue.take(), queue.push(2, { group: 'new' })]), ['DATA_LOST']);
    t.equal(cluster.count('rewinds'), 0);
  });

t.test('pushes to a lost page, also as a later step of a transaction', async (t) => {
  const cluster = new DamagedCluster(1);
  const { client } = cluster;
  await cluster.done(upTo(100).map((n) => client.queue(n === 0 ? 'a' : 'b').push('x'.repeat(200))));
  await lose(cluster, 'queue', leaf(ownerOf('waiting'), 'last'));
  const both = (second: string): Promise<unknown> =>
    client.transaction((tx) => {
      for (const name of ['a', second]) tx.queue(name).push(1);
    });
  t.strictSame(await codesOf(cluster, [client.queue('b').push(1), client.queue('new').push(1), both('b')]), [
    'DATA_LOST',
  ]);
  t.strictSame(await codesOf(cluster, [client.queue('b').push(1, { delayMs: HOUR_MS }), both('a')]), ['ok']);
  t.equal(cluster.count('rewinds'), 0);
});

t.test('BullMQ adds jobs and extends locks beside lost pages', async (t) => {
  const cluster = new DamagedCluster(1);
  const bull = (name: string, ...inputs: unknown[]): Promise<unknown> =>
    cluster.client.send([BULL_OP, name, ['bull:b', ...inputs]]);
  const add = (id: string, placement: unknown = null): Promise<unknown> =>
    bull('add', [[id, 'j', '1', '{}', 1, placement]]);
  const ids = upTo(100).map((n) => keyOf(n) + 'x'.repeat(100));
  const tokens = ids.map(() => 'token');
  await cluster.done(ids.map((id) => add(id)));
  await cluster.done(ids.map(() => bull('take', 1, ['token', HOUR_MS, null, null, null])));
  await lose(
    cluster,
    'bullmq',
    ({ before, key }) => before === null && Buffer.from(key).includes('bull:b:key'),
  );
  t.strictSame(await codesOf(cluster, [add('z')]), ['DATA_LOST']);
  t.strictSame(await codesOf(cluster, [add('a')]), ['ok']);
  const odd = [null, NaN, -1, 'x'.repeat(2000), { id: 1 }];
  await codesOf(
    cluster,
    odd.flatMap((bad) => [
      bull('add', [bad]),
      bull('extendLocks', bad),
      add('b', bad),
      ...['delay', 'priority', 'deduplication'].map((name) => add(name, { [name]: bad })),
    ]),
  );
  const calls = new WorkerCalls(BullConnection.of(cluster.client), 'b', {}, 'worker');
  calls.on('error', () => undefined);
  t.strictSame(await cluster.one(calls.extendLocks([ids[0]!, ids[99]!], tokens, HOUR_MS)), [ids[99]]);
  await cluster.one(calls.close());
  t.equal(cluster.count('rewinds'), 0);
});
