// @shares-process
import { setTimeout as sleep } from 'node:timers/promises';
import t from '../support/tap.ts';
import { startTestNode } from '../../lib/testing/test-node.ts';
import { typed } from '../../lib/util/schema-types.ts';
import type { StandardSchema } from '../../lib/util/standard-schema.ts';
import { until } from '../support/until.ts';

type Fields = Record<string, unknown>;
/** Returns the output of a field, or throws. */
type Parse = (input: unknown) => unknown;

const { client } = await startTestNode({ after: (close) => t.teardown(close) });

const only =
  (type: string, transform: (input: never) => unknown = (input) => input): Parse =>
  (input) => {
    if (typeof input !== type) throw new Error(`not a ${type}`);
    return transform(input as never);
  };

/** Like an object schema of a library that stops at its first issue. */
function schemaOf(parsers: Record<string, Parse>): StandardSchema<Fields, Fields> {
  const validate = (input: unknown): ReturnType<StandardSchema<Fields>['~standard']['validate']> => {
    const value: Fields = {};
    for (const [key, parse] of Object.entries(parsers))
      try {
        value[key] = parse((input as Fields)[key]);
      } catch (error) {
        return { issues: [{ message: String(error), path: [{ key }] }] };
      }
    return { value };
  };
  return { '~standard': { version: 1, vendor: 'test', validate } };
}

const schema = schemaOf({
  cents: only('bigint'),
  id: only('string', BigInt),
  hook: only('string', (text: string) => new URL(text)),
  at: only('string', (text: string) => new Date(text)),
  price: only('number', (euros: number) => euros * 100),
});
const input = {
  cents: 500n,
  id: '17',
  hook: 'https://example.org/a',
  at: '2030-01-01T00:00:00.000Z',
  price: 3,
};
const output = { cents: 500n, id: 17n, hook: new URL(input.hook), at: new Date(input.at), price: 300 };
const stored = { ...output, cents: 500, id: 17, hook: input.hook };

async function first<Item>(items: AsyncIterable<Item>): Promise<Item> {
  for await (const item of items) return item;
  throw new Error('there is none');
}

t.test('every read of a map has the types of its schema, and the data that was stored', async (t) => {
  const map = client.map('accounts', { schema });
  const revision = await map.put('ann', input);
  const read = [
    await map.get('ann'),
    (await map.entry('ann'))!.value,
    (await first(map.list())).value,
    (await first(map.watch('', { after: revision - 1 }))).value,
    await client.transaction((tx) => tx.map('accounts', { schema }).get('ann')),
    await client.transaction(async (tx) => (await first(tx.map('accounts', { schema }).list())).value),
  ];
  for (const value of read) t.strictSame([value, (value!['hook'] as URL).href], [output, input.hook]);
  t.strictSame(await client.map('accounts').get('ann'), stored);
  t.equal(await map.get('nobody'), undefined);
});

t.test('so has every read of a queue', async (t) => {
  const queue = client.queue('payments', { schema });
  const id = await queue.push(input);
  await queue.schedule('yearly', { cron: '@yearly' }, input);
  const read = [(await queue.job(id))!, await first(queue.list('waiting')), (await queue.schedules())[0]!];
  const job = (await queue.take())!;
  await job.fail('no', { final: true });
  for (const { value } of [...read, job, await first(queue.failed())]) t.strictSame(value, output);
});

t.test('a value that does not fit is read as it is', async (t) => {
  for (const value of [null, 'text', { ...stored, cents: 1.5 }, { other: 1 }])
    t.strictSame(typed(schema, structuredClone(value)), value);
});

t.test('a schema that cannot restore its types causes a warning', async (t) => {
  const warn = t.capture(process, 'emitWarning');
  await client.map('fine', { schema: schemaOf({ n: only('bigint') }) }).put('a', { n: 1n });
  t.strictSame(warn(), []);
  await client.map('flags', { schema: schemaOf({ n: only('boolean', BigInt) }) }).put('a', { n: true });
  t.match(warn(), [
    { args: [/^value\.n of the map "flags" will be read as a number/, { type: 'CordwoodWarning' }] },
  ]);
});

t.test('a value on which the schema throws costs no other value its types', async (t) => {
  /** Like Zod, which turns what a transformation throws into a rejected promise. */
  const throwing = (): StandardSchema<Fields, Fields> => {
    const inner = schemaOf({ n: only('bigint') })['~standard'];
    const validate: typeof inner.validate = (value) =>
      (value as Fields)['odd'] === true ? Promise.reject(new Error('odd')) : inner.validate(value);
    return { '~standard': { ...inner, validate } };
  };
  const queue = client.queue('odd', { schema: throwing() });
  await t.rejects(queue.push({ n: 1n, odd: true }), /odd/);
  await queue.push({ n: 2n });
  await client.queue('odd').pushMany([{ n: 3, odd: true }, { n: 4 }]);
  t.strictSame(
    (await queue.takeMany(3)).map(({ value }) => value),
    [{ n: 2n }, { n: 3, odd: true }, { n: 4n }],
  );
});

t.test('reads start the checks of an asynchronous schema only once', async (t) => {
  let checks = 0;
  const validate = async (value: unknown): Promise<{ value: unknown }> => (checks++, { value });
  const slow: StandardSchema = { '~standard': { ...schema['~standard'], validate } };
  for (const value of [1, 2]) t.equal(typed(slow, value), value);
  await Promise.resolve();
  t.strictSame([typed(slow, 3), checks], [3, 1]);
});

t.test('a check that the schema drops, and that rejects, does not end the process of a reader', async (t) => {
  let checks = 0;
  const check = (): Promise<never> => sleep(1).then(() => Promise.reject(new Error(`down ${++checks}`)));
  /** Like Zod, which starts over when it meets a promise. */
  const validate = (): Promise<never> => (void check().then(Boolean), check());
  const dropping: StandardSchema = { '~standard': { version: 1, vendor: 'zod', validate } };
  await client.queue('dropping').push('a');
  t.equal((await client.queue('dropping', { schema: dropping }).take())!.value, 'a');
  await until('both checks have failed', () => checks === 2);
  // An unhandled rejection would fail this test.
  await sleep(1);
});

t.test('reads start no check if the schema says that its output is JSON', async (t) => {
  const inner = schemaOf({ n: only('bigint') })['~standard'];
  const described = (output: () => unknown): StandardSchema => ({
    '~standard': Object.assign({ jsonSchema: { output } }, inner),
  });
  const refuse = (): never => {
    throw new Error('JSON has no bigint');
  };
  t.strictSame(typed(described(Object), { n: 1 }), { n: 1 });
  t.strictSame(typed(described(refuse), { n: 1 }), { n: 1n });
});
