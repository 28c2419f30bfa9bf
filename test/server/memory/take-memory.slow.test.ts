// What the library's consumers of large values see when the memory for those values is short.
import t from '../../support/tap.ts';
import { Client, type Job } from '../../../lib/client.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import type { RequestMemory } from '../../../lib/server/memory/request-memory.ts';
import { TakeMemory } from '../../../lib/server/memory/take-memory.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeCommand, encodeOpenSession } from '../../../protocol/client/client-codec.ts';
import { Status } from '../../../protocol/constants.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { until } from '../../support/until.ts';
import { BinaryClient } from '../support/binary.ts';
import { serveSmallNode } from './support/small-node.ts';

const MIB = 1 << 20;
const large = (n: number): string => String(n).padEnd(100_000, '.');
const numberOf = (value: unknown): number => parseInt(value as string, 10);

/** Acts as if slow clients had yet to read so much. Returns a function that ends that. */
const holdTaken = ({ takes }: RequestMemory, mib = 64): (() => void) =>
  takes.pools[0]!.keep(mib * MIB).release;
const isRefusing = ({ takes }: RequestMemory): boolean => takes.refusedSince(Infinity) > 0;
const isFree = ({ takes }: RequestMemory): boolean => takes.pools.every(({ isEmpty }) => isEmpty);

t.test("a worker's takes are refused, while its deletions, moves and other calls continue", async (t) => {
  const { node, client, memory } = await serveSmallNode(t);
  await using local = Client.local(node);
  const stack = client.stack('s');
  for (let n = 0; n < 6; n++) await stack.push(large(n));
  const handled: number[] = [];
  const ends: ((error?: Error) => void)[] = [];
  const stop = new AbortController();
  const working = stack.work(
    (value) => {
      if (handled.push(numberOf(value)) > 3) return undefined;
      return new Promise<void>((resolve, reject) =>
        ends.push((error) => (error ? reject(error) : resolve())),
      );
    },
    { concurrency: 3, signal: stop.signal, onError: () => undefined },
  );
  await until('three handlers', () => ends.length === 3);
  const release = holdTaken(memory);
  t.teardown(release);
  ends[0]!();
  ends[1]!(new Error('failed'));
  ends[2]!();
  const inProgress = async (): Promise<boolean> => {
    for await (const _ of local.stacks('s/taken/')) return true;
    return false;
  };
  await until(
    'the values to be deleted or set aside',
    async () => isRefusing(memory) && !(await inProgress()),
  );
  t.strictSame([handled.length, await stack.size(), await client.stack('s/failed').size()], [3, 3, 1]);
  const lock = await client.lock('l').acquire();
  await lock.release();
  await client.stack('small').push('x');
  t.equal(await client.stack('small').pop(), 'x');
  await until('the finding', () => node.explain().findings.some(({ code }) => code === 'REQUESTS_WAIT'));

  release();
  await until('the backlog to drain', () => handled.length === 6);
  stop.abort();
  await working;
  t.strictSame(handled.toSorted(), [0, 1, 2, 3, 4, 5]);
  await until('the memory to be free', () => isFree(memory));
});

for (const [kind, options] of Object.entries({ plain: {}, grouped: { group: 'g' }, urgent: { priority: 1 } }))
  t.test(
    `a worker's takes of ${kind} jobs are refused, while its reports and renewals continue`,
    async (t) => {
      const { client, memory } = await serveSmallNode(t);
      const queue = client.queue('q');
      // The small job is the next one when the memory runs out.
      for (let n = 0; n < 8; n++) await queue.push(n === 3 ? '3' : large(n), { ...options, maxTries: 1 });
      const jobs: Job[] = [];
      const failed: number[] = [];
      const ends: ((error?: Error) => void)[] = [];
      const working = queue.work(
        (job) => {
          if (jobs.push(job) > 3) return undefined;
          return new Promise<void>((resolve, reject) =>
            ends.push((error) => (error ? reject(error) : resolve())),
          );
        },
        {
          concurrency: 3,
          untilEmpty: true,
          onError() {},
          onFailed: ({ value }) => failed.push(numberOf(value)),
        },
      );
      await until('three handlers', () => ends.length === 3);
      const release = holdTaken(memory);
      t.teardown(release);
      ends[0]!();
      await until('the refusal', () => isRefusing(memory));
      ends[1]!(new Error('failed'));
      await jobs[2]!.extend();
      ends[2]!();
      await until('the reports', async () => (await queue.status())!.taken === 0 && failed.length > 0);
      t.hasStrict(await queue.status(), { waiting: 5, failed: 1 });

      const small = client.queue('small');
      await small.pushMany(Array.from({ length: 300 }, () => 'x'.repeat(1000)));
      await small.workInBatches(() => undefined, { untilEmpty: true });
      t.equal(jobs.length, 3, 'only small jobs were taken meanwhile');

      release();
      await working;
      t.strictSame(
        jobs.map(({ value, tries }) => [numberOf(value), tries]).toSorted(),
        Array.from({ length: 8 }, (_, n) => [n, 1]),
      );
      await until('the memory to be free', () => isFree(memory));
    },
  );

t.test('a refused take with a wait holds up no acknowledgement, and one without is repeated', async (t) => {
  const { client, memory } = await serveSmallNode(t);
  const queue = client.queue('q');
  for (let n = 0; n < 3; n++) await queue.push(large(n));
  const first = (await queue.take())!;
  const release = holdTaken(memory);
  t.teardown(release);
  const waiting = queue.take({ waitMs: 3_600_000 });
  await until('the refusal', () => isRefusing(memory));
  await first.ack();
  await t.rejects(queue.take({ timeoutMs: 1000 }), { code: 'BUSY', outcome: 'not_applied' });
  const plain = queue.take();
  release();
  const jobs = await Promise.all([waiting, plain]);
  t.strictSame(jobs.map((job) => numberOf(job!.value)).toSorted(), [1, 2]);
});

t.test('a refused take without a wait holds up no acknowledgement, and sees earlier pushes', async (t) => {
  const { client, memory } = await serveSmallNode(t);
  const queue = client.queue('q');
  for (let n = 0; n < 4; n++) await queue.push(large(n));
  const [first, second] = await queue.takeMany(2);
  const release = holdTaken(memory);
  t.teardown(release);
  const abort = new AbortController();
  const aborted = queue.take({ signal: abort.signal });
  const taking = Promise.all([queue.push(large(4)), queue.take(), queue.takeMany(2)]);
  await first!.ack();
  t.ok(isRefusing(memory));
  await second!.extend();
  await second!.ack();
  abort.abort(new Error('enough'));
  await t.rejects(aborted, { message: /enough|abort/ });
  t.hasStrict(await queue.status(), { waiting: 3, taken: 0 });
  release();
  const [, one, many] = await taking;
  t.strictSame([one!, ...many].map((job) => numberOf(job.value)).toSorted(), [2, 3, 4]);
});

t.test('pops and moves are repeated by the client, and keep their values until then', async (t) => {
  const { node, server, client, memory } = await serveSmallNode(t);
  await using local = Client.local(node);
  await using tenant = await Client.connect({
    addresses: [server.address],
    timeoutMs: 60_000,
    namespace: 'a',
  });
  await tenant.stack('s').push(large(9));
  const stack = client.stack('s');
  for (let n = 0; n < 4; n++) await stack.push(large(n));
  const release = holdTaken(memory);
  t.teardown(release);
  await t.rejects(stack.pop({ timeoutMs: 1000 }), { code: 'BUSY', outcome: 'not_applied' });
  const values = Promise.all([stack.pop(), stack.move('other'), stack.popMany(2), tenant.stack('s').pop()]);
  await until('both clients to be refused', () => memory.takes.refusedSince(Infinity) === 2);
  t.equal(await local.stack('s').size(), 4);
  release();
  t.strictSame((await values).flat().map(numberOf), [3, 2, 1, 0, 9]);
  await until('the memory to be free', () => isFree(memory));
});

t.test('a refused pop with a wait holds up no write of its client, and then gets its value', async (t) => {
  const { client, memory } = await serveSmallNode(t);
  const stack = client.stack('s');
  for (let n = 0; n < 2; n++) await stack.push(large(n));
  for (const name of ['aborted', 'brief']) await client.stack(name).push(large(9));
  const release = holdTaken(memory);
  t.teardown(release);
  const abort = new AbortController();
  const waitMs = 3_600_000;
  const values = Promise.all([stack.pop({ waitMs }), stack.move('other', { waitMs })]);
  const aborted = client.stack('aborted').pop({ waitMs, signal: abort.signal });
  await until('the refusal', () => isRefusing(memory));
  for (let n = 1; n <= 5; n++) t.equal(await client.stack('small').push(n, { timeoutMs: 5000 }), n);
  await t.rejects(client.stack('brief').pop({ waitMs: 100, timeoutMs: 500 }), {
    code: 'BUSY',
    outcome: 'not_applied',
  });
  abort.abort(new Error('enough'));
  await t.rejects(aborted, { message: /enough|abort/ });
  t.equal(await stack.size(), 2);
  release();
  t.strictSame((await values).map(numberOf).toSorted(), [0, 1]);
});

t.test(
  "a worker handles a value once, although its deletion waits for the handler's refused pop",
  async (t) => {
    const { client, memory } = await serveSmallNode(t);
    await client.stack('large').push(large(0));
    await client.stack('s').push(1);
    t.teardown(holdTaken(memory));
    const pops: Promise<unknown>[] = [];
    await client
      .stack('s')
      .work(
        () => void pops.push(t.rejects(client.stack('large').pop({ timeoutMs: 4000 }), { code: 'BUSY' })),
        {
          leaseMs: 3000,
          untilEmpty: true,
        },
      );
    await Promise.all(pops);
    t.equal(pops.length, 1);
  },
);

t.test('a renewal overtakes the refused pops of its client', async (t) => {
  const { node, client, memory } = await serveSmallNode(t);
  await using local = Client.local(node);
  await client.stack('s').push(large(0));
  const lock = await client.lock('l').acquire({ ttlMs: 3000 });
  const release = holdTaken(memory);
  t.teardown(release);
  const popped = client.stack('s').pop();
  await until('the refusal', () => isRefusing(memory));
  const sinceMs = performance.now();
  await until('its first lease to be over', () => performance.now() - sinceMs > 3000);
  t.notOk(lock.signal.aborted);
  t.equal(await local.stack('s').size(), 1);
  release();
  t.equal(await popped, large(0));
  await lock.release();
});

t.test(
  'the repeat of a pop that has run gets its value, and a large pop is found amid small writes',
  async (t) => {
    const { port, client, memory } = await serveSmallNode(t);
    for (let n = 0; n < 2; n++) await client.stack('s').push(large(n));
    const binary = new BinaryClient(port);
    t.teardown(() => binary.destroy());
    const out = new ByteWriter(256);
    encodeOpenSession(out, 1);
    binary.socket.write(out.take());
    const session = (await binary.frame(2)).value as number;
    const send = (...commands: (readonly [seq: number, command: unknown[]])[]): void => {
      const frames = new ByteWriter(256);
      for (const [seq, command] of commands)
        encodeCommand(frames, seq, session, seq, seq - 1, encodeValue(command));
      binary.socket.write(frames.take());
    };
    const pop = [StackOp.pop, 's'];
    send([1, pop]);
    await binary.frame(3);
    t.teardown(holdTaken(memory));
    send([1, pop], [2, [StackOp.push, 'small', 1]], [3, pop]);
    await binary.frame(6);
    const answers = binary.frames.slice(3).sort((a, b) => a.requestId - b.requestId);
    t.strictSame(
      answers.map(({ status }) => status),
      [Status.ok, Status.ok, Status.busy],
    );
    t.equal(answers[0]!.value, large(1));
  },
);

t.test('a crowd starts only some takes, and slow clients leave room for one that has none', async (t) => {
  const memory = new TakeMemory(64 * MIB);
  const start = (isFirst: boolean) =>
    Array.from({ length: 100 }, () => memory.reserve({}, 2 * MIB, isFirst)).filter((taken) => taken !== null);
  const further = start(false);
  t.equal(further.length, 8);
  for (const taken of further) taken.keep(2 * MIB);
  t.equal(start(false).length, 0);
  for (let round = 0; round < 3; round++) {
    const first = start(true);
    t.equal(first.length, 8);
    for (const taken of first) taken.keep(2 * MIB);
  }
  t.equal(start(true).length, 0, 'that room has a limit, too');
});

t.test('a prompt consumer is served beside slow ones, which count until they read or leave', async (t) => {
  const { port, client, memory } = await serveSmallNode(t);
  const value = new Uint8Array(2 * MIB);
  for (let n = 0; n < 20; n++) await client.stack('s').push(value);
  const slow = new BinaryClient(port);
  t.teardown(() => slow.destroy());
  await slow.frame(1);
  const frames = new ByteWriter(256);
  for (let id = 1; id <= 20; id++) encodeCommand(frames, id, 0, 0, 0, encodeValue([StackOp.pop, 's']));
  slow.socket.pause().write(frames.take());
  await until('its pops', async () => (await client.stack('s').size()) < 20);
  const left = await client.stack('s').size();
  t.ok(left >= 11, `${left} values stay`);
  for (let n = 0; n < 3; n++) t.equal(((await client.stack('s').pop()) as Uint8Array).length, value.length);
  t.notOk(isFree(memory));
  slow.destroy();
  await until('the memory to be free', () => isFree(memory));
});
