import { setImmediate } from 'node:timers/promises';
import t from '../../support/tap.ts';
import { startTestNode } from '../../../lib/testing/index.ts';

const { client, close } = await startTestNode();
t.teardown(close);
const warnings: string[] = [];
process.removeAllListeners('warning').on('warning', ({ code, message }: Error & { code?: string }) => {
  if (code === 'CORDWOOD_IGNORED_ARGUMENT') warnings.push(message);
});
const heard = (): Promise<string[]> => setImmediate().then(() => warnings.splice(0));

/** Returns a method as plain JavaScript can call it. */
function loose<T extends object>(handle: T, method: keyof T): (...args: unknown[]) => Promise<unknown> {
  return (handle[method] as () => Promise<unknown>).bind(handle);
}

const schema = {
  '~standard': { version: 1, vendor: 'test', validate: (value: unknown) => ({ value: String(value) }) },
} as const;
const cache = client.cache('c', { ttlMs: 60_000 });

t.test('a write that serves as a callback gets no warning', async (t) => {
  const stack = client.stack('callbacks');
  for (const push of [
    loose(stack, 'push'),
    loose(client.queue('q'), 'push'),
    loose(client.queue('q', { schema }), 'push'),
    loose(client.topic('t'), 'publish'),
  ]) {
    await Promise.all([
      ...[7, NaN, 9].map(push),
      ...Array.from([7, 8, 9], push),
      push(1, undefined, undefined),
      push(1, { timeoutMs: 60_000 }),
    ]);
    new Set([5, 6]).forEach((...args) => void push(...args));
  }
  await Promise.all([...['a', 'b'].map(loose(cache, 'delete')), ...[4, 5].map(loose(stack, 'pop'))]);
  await client.transaction((tx) => [4, 5].map(loose(tx.stack('callbacks'), 'push')));
  t.equal(await stack.size(), 10);
  t.strictSame(await heard(), []);
});

t.test('an ignored argument is reported once, and the write runs as before', async (t) => {
  const [stack, queue] = [client.stack('s'), client.queue('slips')];
  const slips: [() => Promise<unknown>, RegExp][] = [
    [() => loose(stack, 'push')(1, 2, 3), /^stack.push\(\).*pushMany/],
    [() => loose(stack, 'pushMany')('ab'), /each character.*push\(value\)/],
    [() => loose(stack, 'pop')(3), /popMany/],
    [() => loose(queue, 'push')('job', 60_000), /delayMs/],
    [() => loose(queue, 'pushMany')('ab'), /^queue.pushMany/],
    [() => loose(queue, 'pushMany')([1], new Date()), /a date/],
    [async () => loose((await queue.take())!, 'ack')(42), /finish/],
    [() => loose(client.map('m'), 'put')('k', 1, {}, 5000), /after its options.*ttlMs/],
    [() => loose(cache, 'set')('k', 1, 5000), /^cache.set.*ttlMs/],
    [() => loose(client.counter('n'), 'add')(1, 5000), /ttlMs/],
    [() => loose(client.merged.map('m'), 'put')('k', 1, 5000), /^merged.map.put/],
    [() => client.transaction((tx) => loose(tx.stack('t'), 'push')(1, 2, 3)), /once for each value/],
  ];
  for (const [slip, advice] of slips) {
    await slip();
    await slip();
    t.match(await heard(), [advice]);
  }
  t.strictSame(await stack.range(), ['b', 'a', 1, 1]);
});

t.test('pushMany accepts a Set', async (t) => {
  await client.stack('set').pushMany(new Set([1, 2]));
  await client.stack('set').pushMany(new Set([3]));
  t.strictSame(await client.stack('set').range(), [3, 2, 1]);
  await client.queue('set').pushMany(new Set([1]));
  await client.queue('set', { schema }).pushMany(new Set([2]));
  t.match(
    await client
      .queue('set')
      .takeMany(5)
      .then((jobs) => JSON.stringify(jobs.map(({ value }) => value))),
    '[1,"2"]',
  );
});
