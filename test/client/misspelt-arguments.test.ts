import t from '../support/tap.ts';
import { Client } from '../../lib/client.ts';
import { startOneNode } from '../support/cluster/one-node.ts';

const node = await startOneNode(t);
const client = Client.local(node);

/** Passes on what only JavaScript allows. */
const any = (value: unknown): never => value as never;

t.test('a misspelt field of an argument is refused, because it would have no effect', async (t) => {
  const stock = client.map('stock');
  const jobs = client.queue('jobs');
  const calls: [call: () => Promise<unknown>, message: string | RegExp][] = [
    [
      () => stock.transact(any({ condition: [], changes: [{ key: 'a', value: 1 }] })),
      'unknown option: condition (did you mean conditions?)',
    ],
    [
      () => stock.transact(any({ conditions: [{ key: 'a', revison: 7 }], changes: [] })),
      'unknown option: conditions[0].revison (did you mean conditions[0].revision?)',
    ],
    [
      () => stock.transact({ changes: [any({ key: 'a', value: 1, ttl: 5 })] }),
      'unknown option: changes[0].ttl (did you mean changes[0].ttlMs?)',
    ],
    [() => stock.transact(any({ changes: { key: 'a', value: 1 } })), 'changes must be a list'],
    [() => client.for(null).sendMany(any('add'), any(5)), 'the commands must be an array'],
    [() => stock.transact(any(undefined)), 'the options must be an object'],
    [() => stock.watch('', any({ initail: true })).next(), /initail \(did you mean initial\?\)/],
    [() => jobs.set(any({ maxTrys: 3 })), /maxTrys \(did you mean maxTries\?\)/],
    [() => jobs.set(any(undefined)), 'the options must be an object'],
    [() => jobs.schedule('nightly', any({ every: 5 }), 1), /every \(did you mean everyMs\?\)/],
    [
      () => jobs.schedule('nightly', any('0 3 * * *'), 1),
      'schedule takes a name as its first argument, and { everyMs } or { cron } as its second',
    ],
    [() => jobs.schedule('nightly', any({}), 1), 'a schedule needs either everyMs or cron, but not both'],
    [
      () =>
        client
          .election('leader')
          .observe(any({ singal: 1 }))
          .next(),
      /did you mean signal\?/,
    ],
    [() => jobs.take(any({ waitMs: 1, lease: 5 })), /did you mean leaseMs\?/],
    [() => jobs.work(any(undefined)), 'the handler must be a function'],
    [() => client.lock('printer').run(any(undefined)), 'work must be a function'],
  ];
  for (const [call, message] of calls)
    await t.rejects(
      (async () => call())(),
      { code: 'BAD_OPTION', outcome: 'not_applied', message },
      String(message),
    );
  t.equal(await stock.get('a'), undefined);
});

t.test('a callback is refused as options, because it would never be called', async (t) => {
  const jobs = client.queue('jobs');
  const message = /does not accept \[Function.* as its options/;
  const callback = any(() => undefined);
  const calls: (() => Promise<unknown>)[] = [
    () => client.map('stock').put('b', 1, callback),
    () => client.map('stock').get('b', callback),
    () => client.counter('visits').add(1, callback),
    () => client.send([0], callback),
    () => client.sendMany([[0]], callback),
    () => jobs.push(1, callback),
    () => jobs.take(callback),
    async () => jobs.consume(callback).next(),
    () => jobs.work(() => undefined, callback),
  ];
  for (const call of calls)
    await t.rejects(call(), { code: 'BAD_OPTION', outcome: 'not_applied', message }, String(call));
  t.equal(await client.map('stock').get('b'), undefined);
  t.equal(await jobs.status(), undefined);
});

t.test('the error names the option that was probably meant, also if it is one of workers', async (t) => {
  const jobs = client.queue('jobs');
  await t.rejects(jobs.take(any({ lease: 5 })), { message: /lease \(did you mean leaseMs\?\)/ });
  await t.rejects(
    jobs.work(() => 1, any({ concurency: 5 })),
    { message: /did you mean concurrency\?/ },
  );
  const put = client.map('stock').put('b', 1, any({ leaseMs: 5 }));
  await t.rejects(put, { message: 'unknown option: leaseMs' });
  const keyed = client.map('stock').put('b', 1, any({ idempotencyKey: 5 }));
  await t.rejects(keyed, { message: 'an idempotency key must be a string, not number' });
});

t.test('a call refuses an option of another call without which it would do something else', async (t) => {
  const [map, jobs] = [client.map('others'), client.queue('others')];
  await map.put('b', 1);
  await using kept = await client.map('kept').keep('a', 1);
  const ofChanges = { ttlMs: 60_000, delayMs: 60_000, key: 'k' };
  const calls: [call: (options: never) => Promise<unknown>, refused: object][] = [
    [(options) => client.stack('others').push(1, options), ofChanges],
    [(options) => client.stack('others').pushMany([1], options), ofChanges],
    [(options) => client.pushMany([['others', 1]], options), ofChanges],
    [(options) => client.admin.remove(7, options), { ifRevision: 1 }],
    [(options) => map.transact({ changes: [{ key: 'a', value: 1 }] }, options), { ttlMs: 60_000 }],
    [(options) => map.clear({ all: true }, options), { prefix: 'a', key: 'a' }],
    [(options) => kept.update(2, options), { ttlMs: 60_000 }],
    [(options) => jobs.push(1, options), { ttlMs: 60_000 }],
    [(options) => jobs.pushMany([1], options), { ttlMs: 60_000 }],
    [(options) => jobs.discard({ all: true }, options), { key: 'k' }],
    [(options) => map.count('', options), { prefix: 'a', after: 'b' }],
    [(options) => map.list('', options).next(), { prefix: 'a' }],
    [(options) => client.queues('', options).next(), { prefix: 'a', after: 'b' }],
    [(options) => client.stacks('', options).next(), { after: 'b' }],
    [(options) => client.stack('others').clear(options), { prefix: 'a' }],
    [(options) => client.counter('others').add(1, options), { key: 'k', delayMs: 1 }],
    [(options) => map.get('b', options), { ttlMs: 60_000 }],
  ];
  for (const [call, refused] of calls)
    for (const [name, value] of Object.entries(refused))
      await t.rejects(
        call(any({ [name]: value })),
        {
          code: 'BAD_OPTION',
          outcome: 'not_applied',
          message: `this call does not support the option ${name}: `,
        },
        `${name} of ${String(call)}`,
      );
  t.strictSame(
    [await client.stack('others').exists(), await map.count(), await jobs.status()],
    [false, 1, undefined],
  );
});

t.test('calls may share the options of every call', async (t) => {
  const map = client.map('shared');
  const options = { timeoutMs: 60_000, level: 'linearizable', signal: new AbortController().signal } as const;
  await map.put('a', 1, options);
  t.match(await map.entry('a', options), { value: 1 });
  t.equal(await map.count('a', options), 1);
  t.match(await map.list('', { ...options, after: '0', pageSize: 1 }).next(), { value: { key: 'a' } });
  t.equal(await map.clear('a', options), 1);
  t.equal(await client.counter('shared').add(1, options), 1);
  t.ok(await client.admin.members(options));
});

t.test('entries and events of a map may be passed on in a transaction', async (t) => {
  const stock = client.map<number>('stock');
  const changes = stock.watch();
  await stock.put('apple', 5, { ttlMs: 60_000 });
  const event = (await changes.next()).value!;
  await changes.return();
  const entry = (await stock.entry('apple'))!;
  t.ok(await stock.transact({ conditions: [entry], changes: [any({ ...event, value: 4 })] }));
  t.equal(await stock.get('apple'), 4);
  await client.close();
});
