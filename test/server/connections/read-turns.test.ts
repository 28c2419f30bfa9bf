// @shares-process
import t from '../../support/tap.ts';
import { ReadTurns } from '../../../lib/server/connections/read-turns.ts';

const LITTLE = 1 << 10;
const MUCH = 1 << 20;

class Node {
  saturated = false;
  readonly waiters = new Set<() => void>();

  onRoom(callback: () => void): () => void {
    this.waiters.add(callback);
    return () => this.waiters.delete(callback);
  }

  makeRoom(): void {
    this.saturated = false;
    const waiters = [...this.waiters];
    this.waiters.clear();
    for (const waiter of waiters) waiter();
  }
}

async function rounds(count: number): Promise<void> {
  for (let i = 0; i < count; i++) await new Promise(setImmediate);
}

t.test('no connection waits while there is room', async (t) => {
  const turns = new ReadTurns(new Node(), 100);
  turns.count(99);
  t.notOk(turns.mustWait(MUCH));
  turns.count(1);
  t.ok(turns.mustWait(MUCH));
  t.notOk(turns.mustWait(LITTLE), 'but who has sent little');
});

t.test('connections get their turns with the answers, in the order of their arrival', async (t) => {
  const turns = new ReadTurns(new Node(), 2_000);
  turns.count(2_000);
  const resumed: number[] = [];
  for (let i = 0; i < 5; i++) turns.wait(() => resumed.push(i), false);
  await rounds(3);
  t.strictSame(resumed, []);
  turns.count(-100);
  t.ok(turns.mustWait(MUCH), 'nobody overtakes those who wait');
  await rounds(10);
  t.strictSame(resumed, [0, 1, 2, 3, 4], 'one that says nothing in its turn does not keep the next waiting');
  t.notOk(turns.mustWait(MUCH));
});

t.test('idle connections do not queue behind a thousand busy ones', async (t) => {
  const turns = new ReadTurns(new Node(), 1_000);
  turns.count(1_000);
  const resumed: string[] = [];
  for (let i = 0; i < 1_000; i++) turns.wait(() => resumed.push('busy'), false);
  turns.wait(() => resumed.push('idle'), true);
  turns.count(-1);
  await rounds(4);
  t.ok(resumed.slice(0, 2).includes('idle'));
});

t.test('a saturated node reports when there is room, and only if a connection waits', async (t) => {
  const node = new Node();
  const turns = new ReadTurns(node, Infinity);
  node.saturated = true;
  t.ok(turns.mustWait(MUCH));
  let resumed = 0;
  const leave = turns.wait(() => resumed++, false);
  const leaveToo = turns.wait(() => resumed++, true);
  await rounds(2);
  t.equal(node.waiters.size, 1);
  leave();
  t.equal(node.waiters.size, 1);
  leaveToo();
  t.equal(node.waiters.size, 0);
  turns.wait(() => resumed++, false);
  await rounds(2);
  node.makeRoom();
  await rounds(2);
  t.equal(resumed, 1);
  t.equal(turns.waiting, 0);
});
