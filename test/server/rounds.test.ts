// @shares-process
import { once } from 'node:events';
import type { Socket } from 'node:net';
import t from '../support/tap.ts';
import { discardInput, RoundQueue, RoundSize } from '../../lib/server/rounds.ts';
import { socketPair } from '../support/socket-pair.ts';

const PIECE_BYTES = 32 << 10;
const SENT_BYTES = 2 << 20;

t.test('clients that continue sending take turns, and their end is noticed', async (t) => {
  const queue = new RoundQueue(new RoundSize(() => 0));
  const accepted: Socket[] = [];
  const ends: Promise<unknown>[] = [];
  for (let i = 0; i < 5; i++) {
    const pair = await socketPair(t);
    pair.dialled.end(Buffer.alloc(SENT_BYTES));
    accepted.push(pair.accepted);
    ends.push(once(pair.accepted, 'end'));
    discardInput(pair.accepted, queue);
  }
  let isOver = false;
  void Promise.all(ends).then(() => (isOver = true));
  let most = 0;
  for (let before = accepted.map(({ bytesRead }) => bytesRead); !isOver;) {
    await new Promise((resolve) => setImmediate(resolve));
    const now = accepted.map(({ bytesRead }) => bytesRead);
    most = Math.max(most, ...now.map((bytes, i) => bytes - before[i]!));
    before = now;
  }
  t.strictSame(
    accepted.map(({ bytesRead }) => bytesRead),
    accepted.map(() => SENT_BYTES),
  );
  t.ok(most <= PIECE_BYTES, `${most} bytes of one connection in a turn of the event loop`);
});

t.test('a connection that closes while it waits for its turn is left alone', async (t) => {
  const { dialled, accepted } = await socketPair(t);
  dialled.on('error', () => {});
  const waiting = new RoundQueue();
  discardInput(accepted, waiting);
  dialled.write(Buffer.alloc(SENT_BYTES));
  while (waiting.waiting === 0) await new Promise((resolve) => setImmediate(resolve));
  accepted.destroy();
  while (waiting.waiting > 0) await new Promise((resolve) => setImmediate(resolve));
  t.ok(accepted.destroyed);
});

/** Lets all callbacks of `setImmediate` run that are due, which is one turn of the event loop. */
const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

t.test('a single new connection is read in the same turn', async (t) => {
  const queue = new RoundQueue();
  let read = 0;
  queue.add(() => read++);
  t.equal(read, 0);
  await turn();
  t.equal(read, 1);
});

t.test('of a thousand new connections, few are read in each turn, in their order', async (t) => {
  const queue = new RoundQueue(new RoundSize(() => 0));
  const read: number[] = [];
  for (let i = 0; i < 1_000; i++) queue.add(() => read.push(i));
  for (let before = 0; queue.waiting > 0; before = read.length) {
    await turn();
    t.ok(read.length > before);
    t.ok(read.length - before <= 32, `${read.length - before} in one turn`);
  }
  t.strictSame(
    read,
    Array.from({ length: 1_000 }, (_, i) => i),
  );
});

/** Rounds in which each connection takes `eachMs`. Returns how long the turns of the event loop took. */
async function rounds(count: number, eachMs: number): Promise<number[]> {
  let nowMs = 0;
  const size = new RoundSize(() => nowMs);
  const turns: number[] = [];
  for (let i = 0; i < count; i++) {
    const connections = size.count;
    size.watch(connections);
    nowMs += connections * eachMs;
    turns.push(connections * eachMs);
    await turn();
  }
  return turns;
}

t.test('a turn takes at most 10 ms, however slow connections are', async (t) => {
  for (const eachMs of [0.01, 0.1, 0.3, 0.5, 1, 2]) {
    const later = (await rounds(20, eachMs)).slice(2);
    t.ok(Math.max(...later) <= 10, `${eachMs} ms each: ${later.join(' ')}`);
  }
});

t.test('fast connections are read 32 at a time', async (t) => {
  t.equal((await rounds(10, 0.01)).at(-1), 0.32);
});

t.test('at least one connection is always read', async (t) => {
  t.ok((await rounds(10, 100)).every((tookMs) => tookMs >= 400));
});
