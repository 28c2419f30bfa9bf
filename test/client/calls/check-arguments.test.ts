import t from '../../support/tap.ts';
import { startTestNode } from '../../../lib/testing.ts';

const { client, close } = await startTestNode();
t.teardown(close);
const REFUSED = { name: 'TypeError', code: 'BAD_OPTION', outcome: 'not_applied' };

/** Returns a method as plain JavaScript can call it. */
function loose<T extends object>(handle: T, method: keyof T): (...args: unknown[]) => Promise<unknown> {
  return (handle[method] as () => Promise<unknown>).bind(handle);
}

const schema = {
  '~standard': { version: 1, vendor: 'test', validate: (value: unknown) => ({ value: String(value) }) },
} as const;
const cache = client.cache('c', { ttlMs: 60_000 });

t.test('a stray argument is refused with advice, and nothing changes', async (t) => {
  const [stack, queue, map] = [client.stack('s'), client.queue('slips'), client.map('m')];
  await queue.push('job');
  const job = (await queue.take())!;
  const slips: [() => Promise<unknown>, RegExp][] = [
    [() => loose(stack, 'push')(1, 2, 3), /^stack.push\(\).*pushMany/],
    [() => loose(stack, 'push')(5, 0), /0 as its options/],
    [() => loose(stack, 'push')(1, []), /pushMany/],
    [() => loose(stack, 'push')('a', {}, 'c'), /after its options/],
    [() => Promise.all([7, 8].map(loose(stack, 'push'))), /arrow function/],
    [() => loose(stack, 'pushMany')('ab'), /push\(value\)/],
    [() => loose(stack, 'pushMany')(Uint8Array.of(1)), /push\(value\)/],
    [() => loose(client, 'pushMany')('s', [1]), /stack\(name\).pushMany/],
    [() => loose(client, 'pushMany')(['sx']), /pairs/],
    [() => loose(client, 'pushMany')([['s', 1, 2]]), /pairs/],
    [() => loose(stack, 'pop')(3), /popMany/],
    [() => loose(stack, 'top')(3), /range/],
    [() => loose(queue, 'push')('job', 60_000), /delayMs/],
    [() => loose(queue, 'pushMany')('ab'), /^queue.pushMany/],
    [() => loose(client.queue('slips', { schema }), 'pushMany')('ab'), /^queue.pushMany/],
    [() => loose(queue, 'pushMany')([1], new Date()), /delayMs/],
    [() => loose(job, 'ack')(42), /finish/],
    [() => loose(job, 'progress')(1, 10), /^job.progress/],
    [() => loose(job, 'giveBack')(undefined, { delayMs: 1 }), /delayMs/],
    [() => loose(map, 'put')('k', 1, 5000), /5000 as its options/],
    [() => loose(map, 'put')('k', 1, {}, 5000), /after its options.*ttlMs/],
    [() => loose(map, 'delete')('k', 7), /ifRevision/],
    [() => loose(cache, 'set')('k', 1, 5000), /^cache.set.*ttlMs/],
    [() => loose(cache, 'fetch')('k', () => 1, { ttlMs: 5000 }), /client.cache/],
    [() => loose(client.counter('n'), 'add')(1, 5000), /ttlMs/],
    [() => loose(client.merged.map('m'), 'put')('k', 1, 5000), /^merged.map.put/],
    [() => loose(client.for(null), 'send')('add', 1, 2), /^machine.send/],
    [() => client.transaction((tx) => loose(tx.stack('s'), 'push')(1, 2, 3)), /once for each value/],
  ];
  for (const [slip, message] of slips) await t.rejects(slip(), { ...REFUSED, message }, String(slip));
  t.strictSame(
    [await stack.exists(), await map.count(), await cache.get('k'), await client.counter('n').get()],
    [false, 0, undefined, 0],
  );
  t.match(await queue.status(), { waiting: 0, delayed: 0, taken: 1 });
});

t.test('every method of a handle refuses surplus arguments', async (t) => {
  const surplus = [...Array<undefined>(5), 'surplus'];
  async function check(handle: object, ...exempt: string[]): Promise<void> {
    const members = Object.getOwnPropertyDescriptors(Object.getPrototypeOf(handle));
    for (const [name, { value }] of Object.entries(members)) {
      if (typeof value !== 'function' || ['constructor', ...exempt].includes(name)) continue;
      const call = async (): Promise<unknown> => {
        const result = (value as () => Promise<unknown> | AsyncGenerator).apply(handle, surplus as []);
        return 'next' in result ? result.next() : result;
      };
      const message = /arguments after its options/;
      await t.rejects(call(), { ...REFUSED, message }, `${handle.constructor.name}.${name}`);
    }
  }
  for (const handle of [
    client.stack('a'),
    client.map('a'),
    client.map('a', { schema }),
    client.queue('a'),
    client.queue('a', { schema }),
    client.counter('a'),
    client.lock('a'),
    client.election('a'),
    client.topic('a'),
    client.rateLimiter('a', { limit: 1, perMs: 1000 }),
    client.workflow('a'),
    client.merged.counter('a'),
    client.merged.set('a'),
    client.merged.map('a'),
    client.admin,
  ])
    await check(handle);
  await check(cache, 'fetch');
  await client.transaction(async (tx) => {
    for (const handle of [tx.stack('a'), tx.map('a'), tx.counter('a'), tx.workflow('a')]) await check(handle);
    await check(tx.queue('a'), 'ack');
  });
});

t.test('options that are absent in any way are accepted', async (t) => {
  const push = loose(client.stack('absent'), 'push');
  for (const rest of [[undefined, undefined], [null], [{}], [Object.create(null)], [{ ttlMs: undefined }]])
    await push(1, ...(rest as unknown[]));
  t.equal(await client.stack('absent').size(), 5);
});

t.test('a condition without a value is refused', async (t) => {
  const map = client.map('conditions');
  await map.put('k', 'first');
  const changes = [{ key: 'k', value: 'second' }];
  for (const options of [undefined, null].flatMap((none) => [{ ifRevision: none }, { ifLock: none }])) {
    const calls = [
      () => loose(map, 'put')('k', 'second', options),
      () => loose(client.map('conditions', { schema }), 'put')('k', 'second', options),
      () => loose(map, 'delete')('k', options),
      () => loose(map, 'clear')('k', options),
      () => loose(map, 'transact')({ changes }, options),
      () => client.transaction((tx) => loose(tx.map('conditions'), 'put')('k', 'second', options)),
      () => client.transaction((tx) => loose(tx.map('conditions'), 'delete')('k', options)),
    ];
    for (const call of calls) await t.rejects(call(), REFUSED, String(call));
  }
  await t.rejects(loose(map, 'transact')({ changes, ifLock: undefined }), REFUSED);
  t.equal(await map.get('k'), 'first');
  t.ok(await map.put('new', 1, { ifRevision: (await map.entry('new'))?.revision ?? 0 }));
});

t.test('a selector without a value never means everything', async (t) => {
  const [map, queue] = [client.map('all'), client.queue('all')];
  await map.put('k', 1);
  await queue.pushMany([1, 2]);
  for (const job of await queue.takeMany(2)) await job.fail('no', { final: true });
  await queue.push(3, { delayMs: 600_000 });
  const options = { timeoutMs: 60_000 };
  for (const args of [[undefined], [null], [undefined, options], [{}], [{ all: undefined }]]) {
    await t.rejects(loose(map, 'clear')(...args), REFUSED);
    await t.rejects(
      client.transaction((tx) => loose(tx.map('all'), 'clear')(...args)),
      REFUSED,
    );
    for (const method of ['retry', 'discard', 'promote'] as const)
      await t.rejects(loose(queue, method)(...args), { code: 'BAD_OPTION' });
  }
  await t.rejects(queue.discard({ group: undefined, reason: 'no' }), { ...REFUSED, message: /^group is/ });
  await t.rejects(loose(queue, 'discard')({ all: true, group: 'a' }), { code: 'BAD_OPTION' });
  t.match(await queue.status(), { failed: 2, delayed: 1 });
  t.equal(await map.clear({ all: true }, options), 1);
  t.equal(await queue.promote(), 1);
  t.equal(await queue.discard({ all: true }, options), 2);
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
