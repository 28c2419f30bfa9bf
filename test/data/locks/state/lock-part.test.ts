// @shares-process
import { encode } from '@msgpack/msgpack';
import t from '../../../support/tap.ts';
import { LockPart } from '../../../../lib/data/locks/state/lock-part.ts';
import { hashSnapshot } from '../../../../lib/machine/shared/snapshot-stream.ts';
import { LOSS } from '../../../../lib/machine/abilities.ts';
import { Status } from '../../../../protocol/constants.ts';
import { LockLevel, LockOp, MAX_WAITING_LEASE_MS } from '../../../../lib/data/locks/operations.ts';
import { chunked, collect } from '../../../machine/support/run-machine.ts';
import { PartRun } from '../../../machine/support/part-run.ts';

const LEASE = 9000;

class Locks extends PartRun<LockPart> {
  constructor(part = new LockPart()) {
    super(part);
  }

  /** Returns the token; null: the client waits; undefined: it did not want to. */
  acquire(owner: string, { wait = true, permits = 1, delayMs = 0, lease = LEASE } = {}): unknown {
    const [status, answer] = this.run(LockOp.acquire, 'l', owner, lease, wait, permits, delayMs);
    return status === Status.ok ? (answer as unknown[])[0] : undefined;
  }

  renew(owner: string, lease = LEASE): number {
    return this.run(LockOp.renew, 'l', owner, lease)[0];
  }

  release(owner: string): number {
    return this.run(LockOp.release, 'l', owner)[0];
  }

  /** Owners of the claims that hold the lock. */
  get holders(): string[] {
    const [, answer] = this.ask(LockOp.holders, 'l');
    return (answer as [number, number, [string][]])[2].map(([owner]) => owner);
  }

  tokenOf(owner: string): unknown {
    const [status, answer] = this.ask(LockOp.claim, 'l', owner);
    return status === Status.ok ? (answer as unknown[])[0] : undefined;
  }
}

t.test('waiting clients get a lock in the order of their requests', async (t) => {
  const locks = new Locks();
  t.strictSame(locks.run(LockOp.acquire, 'l', 'a', LEASE), [Status.ok, [1, locks.timeMs + LEASE, 1]]);
  t.strictSame(locks.run(LockOp.acquire, 'l', 'b', LEASE), [
    Status.conflict,
    'The lock is held by another client.',
  ]);
  for (const owner of ['b', 'c', 'd']) t.equal(locks.acquire(owner), null);
  t.strictSame(locks.ask(LockOp.locks), [Status.ok, [['l', 1, 3]]]);
  const endMs = locks.timeMs + LEASE;
  t.strictSame(locks.ask(LockOp.waiting, 'l', 2), [
    Status.ok,
    [
      ['b', endMs, null],
      ['c', endMs, null],
    ],
  ]);
  t.strictSame(locks.ask(LockOp.waiting, 'other'), [Status.ok, []]);
  t.equal(locks.ask(LockOp.waiting, 'l', 0)[0], Status.badCommand);
  t.equal(locks.release('c'), Status.ok, 'and may be left');
  t.equal(locks.release('a'), Status.ok);
  t.equal(locks.tokenOf('b'), 7);
  t.equal(locks.release('b'), Status.ok);
  t.equal(locks.tokenOf('d'), 8);
  t.equal(locks.release('b'), Status.notFound);
  t.equal(locks.release('d'), Status.ok);
  t.strictSame(locks.ask(LockOp.locks), [Status.ok, []], 'a lock without claims takes no memory');
  t.match(locks.part.counts(), { locks: 0, lock_claims: 0, lock_acquire_total: 3 });
});

t.test('a client that asks twice has only one claim', async (t) => {
  const locks = new Locks();
  t.equal(locks.acquire('a'), 1);
  t.equal(locks.acquire('a'), 1);
  t.equal(locks.acquire('b'), null);
  t.equal(locks.acquire('b'), null);
  t.strictSame(locks.ask(LockOp.locks)[1], [['l', 1, 1]]);
});

t.test('a claim that is not renewed expires, and a waiting claim expires sooner', async (t) => {
  const locks = new Locks();
  locks.acquire('a', { lease: 60_000 });
  locks.acquire('dead', { lease: 60_000 });
  locks.acquire('c', { lease: 60_000 });
  t.equal(locks.part.dueMs(), locks.timeMs + MAX_WAITING_LEASE_MS);
  locks.pass(MAX_WAITING_LEASE_MS - 1);
  t.equal(locks.renew('c'), Status.ok);
  locks.pass(1);
  t.equal(locks.tokenOf('dead'), undefined);
  locks.renew('c');
  locks.pass(60_000 - MAX_WAITING_LEASE_MS - 1);
  t.strictSame(locks.holders, ['a']);
  locks.acquire('d');
  locks.pass(1);
  t.strictSame(locks.holders, ['d']);
  t.equal(locks.renew('a'), Status.notFound);
  t.equal(locks.renew('c'), Status.notFound);
});

t.test('a claim that has expired while it was waiting does not get the lock', async (t) => {
  const locks = new Locks();
  locks.acquire('a', { lease: 60_000 });
  locks.acquire('b', { lease: 100 });
  locks.acquire('c', { lease: 200 });
  // As if the end of b were one of many, and had not had its turn yet.
  locks.timeMs += 150;
  locks.release('a');
  t.strictSame(locks.holders, ['c']);
  t.equal(locks.tokenOf('b'), undefined);
});

t.test('a lock can stay locked for a while after its holder has vanished', async (t) => {
  const locks = new Locks();
  const token = locks.acquire('a', { delayMs: 5000 }) as number;
  locks.pass(LEASE - 1);
  locks.acquire('b');
  const name = Buffer.from('l');
  t.equal(locks.part.isHeld(name, 0, 1, token), true);
  locks.pass(1);
  t.equal(locks.part.isHeld(name, 0, 1, token), false);
  t.strictSame(locks.holders, []);
  t.equal(locks.renew('a'), Status.notFound);
  t.equal(locks.release('a'), Status.notFound);
  t.equal(locks.acquire('a'), undefined);
  locks.pass(4999);
  t.strictSame(locks.holders, []);
  locks.pass(1);
  t.strictSame(locks.holders, ['b']);
  locks.release('b');
  t.ok(locks.acquire('a'), 'a holder that releases its lock leaves it unlocked');
});

t.test('a new leader gives clients the time for one renewal, a few times in a row', async (t) => {
  const locks = new Locks();
  locks.acquire('a');
  locks.pass(3_600_000, true);
  t.strictSame(locks.holders, ['a'], 'after an hour without a leader');
  locks.pass(LEASE / 3 - 1);
  t.equal(locks.renew('a'), Status.ok);
  locks.pass(LEASE - 1);
  t.strictSame(locks.holders, ['a']);
  let passedMs = LEASE - 1;
  for (; locks.holders.length > 0 && passedMs < 10 * LEASE; passedMs += 500) locks.pass(500, true);
  t.ok(passedMs > 1.5 * LEASE && passedMs < 2.5 * LEASE, `${passedMs} ms, with a new leader twice a second`);
});

t.test('a semaphore admits several holders, each with its own token', async (t) => {
  const locks = new Locks();
  const permits = 3;
  for (const owner of ['a', 'b', 'c']) t.ok(locks.acquire(owner, { permits }));
  for (const owner of ['d', 'e', 'f', 'g']) t.equal(locks.acquire(owner, { permits }), null);
  locks.release('b');
  t.strictSame(locks.holders, ['a', 'c', 'd']);
  // Three end at once, and three others follow in three changes.
  for (const owner of ['e', 'f', 'g']) locks.renew(owner, 20_000);
  locks.pass(LEASE);
  t.equal(locks.holders.length, 1);
  t.strictSame([locks.pass(1), locks.pass(1), locks.pass(1)], [1, 1, 0]);
  t.strictSame(locks.holders, ['e', 'f', 'g']);
  const tokens = ['e', 'f', 'g'].map((owner) => locks.tokenOf(owner) as number);
  t.equal(new Set(tokens).size, 3);
  t.strictSame(
    tokens,
    tokens.toSorted((a, b) => a - b),
  );
  t.equal(locks.pass(1000), 0, 'and nothing else is due');
});

t.test('other clients can read the value of a holder, as in an election', async (t) => {
  const locks = new Locks();
  locks.run(LockOp.acquire, 'l', 'a', LEASE, true, null, null, { address: '10.0.0.1' });
  t.strictSame(locks.ask(LockOp.holders, 'l'), [
    Status.ok,
    [1, 0, [['a', 1, locks.timeMs + LEASE, { address: '10.0.0.1' }]]],
  ]);
  t.strictSame(locks.ask(LockOp.holders, 'none'), [Status.ok, [1, 0, []]]);
});

t.test('queries can wait for the lock, and for a new holder', async (t) => {
  const locks = new Locks();
  const waits = (...query: unknown[]): number => {
    const bytes = encode(query);
    return locks.part.waitMs(bytes, 0, bytes.length);
  };
  t.equal(waits(LockOp.holders, 'l', 0, 500), 500);
  const token = locks.acquire('a');
  t.equal(waits(LockOp.holders, 'l', 0, 500), 0);
  t.equal(waits(LockOp.holders, 'l', token, 500), 500);
  locks.acquire('b');
  t.equal(waits(LockOp.claim, 'l', 'b', 2, 500), 500);
  t.equal(waits(LockOp.claim, 'l', 'b', 2), 0);
  t.equal(waits(LockOp.claim, 'l', 'c', 3, 500), 500, 'the claim may still be under way to this node');
  t.equal(waits(LockOp.claim, 'l', 'c', 2, 500), 0);
  locks.release('a');
  t.equal(waits(LockOp.claim, 'l', 'b', 2, 500), 0);
  t.equal(waits(LockOp.holders, 'l', token, 500), 0);
  t.equal(waits(LockOp.locks, 'l', null, 500), 0);
});

t.test('an invalid command changes nothing', async (t) => {
  const locks = new Locks();
  const wrong = [
    [LockOp.acquire, 'l', 'a'],
    [LockOp.acquire, 'l', '', LEASE],
    [LockOp.acquire, 'l\0', 'a', LEASE],
    [LockOp.acquire, '', 'a', LEASE],
    [LockOp.acquire, 'l', 'a', 0],
    [LockOp.acquire, 'l', 'a', LEASE, 1],
    [LockOp.acquire, 'l', 'a', LEASE, true, 0],
    [LockOp.acquire, 'l', 'a', LEASE, true, 1, -1],
    [LockOp.acquire, 'l', 'a', LEASE, true, 1, 0, 'x'.repeat(5000)],
    [LockOp.acquire, 'l', 'a', LEASE, true, 1, 0, 1, 1],
    [LockOp.renew, 'l', 'a'],
    [LockOp.release, 'l'],
    [LockOp.claim, 'l', 'a'],
  ];
  for (const command of wrong) t.equal(locks.run(...command)[0], Status.badCommand, JSON.stringify(command));
  for (const query of [[LockOp.acquire, 'l', 'a', LEASE], [LockOp.claim, 'l'], [LockOp.holders], [59, 'l']])
    t.equal(locks.ask(...query)[0], Status.badCommand, JSON.stringify(query));
  t.strictSame(locks.ask(LockOp.locks), [Status.ok, []]);
});

t.test('a snapshot contains the claims with their order and times', async (t) => {
  const locks = new Locks();
  locks.acquire('a', { delayMs: 1000 });
  for (let i = 0; i < 2000; i++) locks.acquire(`w${i}`);
  locks.pass(1, true);
  const view = locks.part.snapshot();
  const hash = hashSnapshot(locks.part.snapshot());
  locks.release('a');
  const restored = new LockPart();
  await restored.restore(chunked(collect(view), 1000));
  t.equal(hashSnapshot(restored.snapshot()), hash);
  const again = new Locks(restored);
  again.revision = locks.revision;
  again.timeMs = locks.timeMs;
  t.strictSame(again.holders, ['a']);
  again.release('a');
  t.strictSame(again.holders, ['w0']);
  t.equal(again.pass(LEASE * 2) > 3, true);
  t.strictSame(again.ask(LockOp.locks)[1], [], 'all have ended');
  await t.rejects(restored.restore(chunked(Buffer.alloc(40), 7)), { code: 'SNAPSHOT_DAMAGED' });
});

for (const owner of [0, 1, 2, 3])
  t.test(`when the table ${owner} is discarded, nobody gets the lock before its lease ends`, async (t) => {
    const locks = new Locks();
    const other = new Locks();
    for (const one of [locks, other]) {
      one.acquire('a');
      one.run(LockOp.acquire, 'fresh', 'f', LEASE);
      one.acquire('b');
      // A snapshot settles the fresh claims.
      if (one === other) hashSnapshot(one.part.snapshot());
      one.part[LOSS].discard!([{ owner, key: Buffer.alloc(0), before: null }], ++one.revision);
    }
    t.equal(hashSnapshot(locks.part.snapshot()), hashSnapshot(other.part.snapshot()));
    t.strictSame(locks.holders, owner === 1 ? [] : ['a']);
    locks.pass(LEASE - 1);
    t.equal(locks.acquire('c', { wait: false }), undefined);
    locks.pass(10 * LEASE);
    t.match(locks.part.counts(), { locks: 0, lock_claims: 0 });
  });

for (const [level, leaders, leftMs] of [
  [LockLevel.withdrawal, 1, LEASE / 3],
  [LockLevel.leaderGaps, 1, LEASE - 1000],
  [LockLevel.leaderGaps, 40, LEASE - 1000],
] as const)
  t.test(
    `at level ${level}, a lease has ${leftMs} ms left after ${leaders} gaps and a restore`,
    async (t) => {
      const [locks, restored] = [new Locks(), new Locks()];
      locks.part.level.inForce = restored.part.level.inForce = level;
      locks.acquire('a');
      locks.timeMs += 1000;
      locks.acquire('b', { wait: false });
      let { timeMs } = locks;
      let revision = 10;
      const tick = ({ part }: Locks, afterMs: number, newLeader = false): void =>
        part.tick({ index: ++revision, revision, timeMs: (timeMs += afterMs), newLeader });
      for (let i = 0; i < leaders; i++) tick(locks, 6000 / leaders, true);
      await restored.part.restore(chunked(collect(locks.part.snapshot()), 7));
      tick(restored, leftMs - 1);
      t.strictSame(restored.holders, ['a']);
      tick(restored, 1);
      t.strictSame(restored.holders, []);
    },
  );
