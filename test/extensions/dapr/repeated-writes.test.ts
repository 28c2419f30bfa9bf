// @shares-process
import { EventEmitter } from 'node:events';
import t from '../../support/tap.ts';
import { RepeatedWrites } from '../../../lib/extensions/dapr/repeated-writes.ts';

/** Writes that end when the test says so. */
class Writes {
  readonly repeated = new RepeatedWrites();
  readonly ends: { resolve: () => void; reject: (error: Error) => void }[] = [];

  run(call: EventEmitter, request: unknown, hasCondition = false): Promise<void> {
    return this.repeated.run(
      call,
      request,
      hasCondition,
      () => new Promise<void>((resolve, reject) => this.ends.push({ resolve, reject })),
    );
  }
}

const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
const request = (value: string): object => ({ key: 'k', value: Buffer.from(value), etag: null });

t.test('a repeated request shares the result of the first one while that is in progress', async (t) => {
  const writes = new Writes();
  const call = new EventEmitter();
  const first = writes.run(call, request('a'));
  call.emit('cancelled');
  const second = writes.run(new EventEmitter(), request('a'));
  const other = writes.run(new EventEmitter(), request('b'));
  await settled();
  t.equal(writes.ends.length, 2, 'another request is written');
  for (const { resolve } of writes.ends) resolve();
  await Promise.all([first, second, other]);
  const third = writes.run(new EventEmitter(), request('a'));
  t.equal(writes.ends.length, 3, 'without a condition, it is written again after that');
  writes.ends[2]!.resolve();
  await third;
});

t.test('a successful write with a condition is remembered for one repetition', async (t) => {
  const writes = new Writes();
  const call = new EventEmitter();
  const first = writes.run(call, request('a'), true);
  call.emit('cancelled');
  writes.ends[0]!.resolve();
  await first;
  await writes.run(new EventEmitter(), request('a'), true);
  t.equal(writes.ends.length, 1);
  const next = writes.run(new EventEmitter(), request('a'), true);
  t.equal(writes.ends.length, 2);
  writes.ends[1]!.resolve();
  await next;
});

t.test('an answered request does not suppress the next equal one', async (t) => {
  const writes = new Writes();
  const call = new EventEmitter();
  const first = writes.run(call, request('a'), true);
  writes.ends[0]!.resolve();
  await first;
  call.emit('cancelled');
  void writes.run(new EventEmitter(), request('a'), true);
  t.equal(writes.ends.length, 2);
});

t.test('after a failure, the repetition is a new try', async (t) => {
  const writes = new Writes();
  const call = new EventEmitter();
  const first = writes.run(call, request('a'), true);
  call.emit('cancelled');
  const second = writes.run(new EventEmitter(), request('a'), true);
  writes.ends[0]!.reject(new Error('no'));
  await t.rejects(first, { message: 'no' });
  await settled();
  writes.ends[1]!.resolve();
  await second;
});

t.test('a write runs once, however many of its repetitions are given up', async (t) => {
  const writes = new Writes();
  const tries = [1, 2, 3].map(() => {
    const call = new EventEmitter();
    const written = writes.run(call, request('a'), true);
    call.emit('cancelled');
    return written;
  });
  await settled();
  t.equal(writes.ends.length, 1);
  for (const { resolve } of writes.ends) resolve();
  await Promise.all(tries);
});
