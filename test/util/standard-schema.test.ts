// @shares-process
import t from '../support/tap.ts';
import { collection, defineMachine } from '../../lib/machine/defined/define-machine.ts';
import { startTestNode } from '../../lib/testing/test-node.ts';
import type { SchemaResult, StandardSchema } from '../../lib/util/standard-schema.ts';

/** Turns digits into a number. */
function parse(value: unknown): SchemaResult<number> {
  if (typeof value === 'string' && /^\d+$/.test(value)) return { value: Number(value) };
  return { issues: [{ message: 'digits are expected', path: ['order', { key: 0 }] }] };
}

const schema: StandardSchema<string, number> = {
  '~standard': { version: 1, vendor: 'test', validate: parse },
};
const slow: StandardSchema<string, number> = {
  '~standard': { version: 1, vendor: 'test', validate: async (value) => parse(value) },
};
const REFUSED = { code: 'BAD_OPTION', outcome: 'not_applied', message: /order\.0: digits are expected/ };

t.test('queues and maps store the output, and refuse what does not fit', async (t) => {
  await using test = await startTestNode();
  const { client } = test;
  for (const [name, options] of Object.entries({ now: { schema }, later: { schema: slow } })) {
    const [queue, map] = [client.queue(name, options), client.map(name, options)];
    // @ts-expect-error The type of values follows from the schema.
    await t.rejects(queue.push(1), REFUSED);
    await t.rejects(queue.pushMany(['1', 'x']), REFUSED);
    await t.rejects(queue.run('x'), REFUSED);
    await t.rejects(queue.schedule('s', { everyMs: 1000 }, 'x'), REFUSED);
    await t.rejects(map.put('k', 'x'), REFUSED);
    await t.rejects(map.keep('k', 'x'), REFUSED);
    await t.rejects(map.transact({ changes: [{ key: 'k', value: 'x' }] }), REFUSED);
    t.strictSame([await queue.status(), await map.count()], [undefined, 0]);
    await queue.push('7');
    await map.transact({
      changes: [
        { map: 'other', key: 'k', value: 'x' },
        { key: 'k', value: '8' },
      ],
    });
    const values: (number | undefined)[] = [(await queue.take())?.value, await map.get('k')];
    t.strictSame(values, [7, 8]);
  }
  t.throws(() => client.queue('q', { schema: {} as never }), { code: 'BAD_OPTION' });
});

t.test('a bad value ends a transaction', async (t) => {
  await using test = await startTestNode();
  const { client } = test;
  const change = (job: string, entry: string, options = { schema }): Promise<void> =>
    client.transaction((tx) => {
      tx.queue('q', options).push(job);
      tx.map('m', options).put('k', entry);
    });
  await t.rejects(change('x', '1'), REFUSED);
  await t.rejects(change('1', 'x'), REFUSED);
  await t.rejects(change('1', '1', { schema: slow }), { code: 'BAD_OPTION', message: /asynchronous/ });
  await change('2', '3');
  t.strictSame([(await client.queue('q').take())?.value, await client.map('m').get('k')], [2, 3]);
});

t.test('commands', async (t) => {
  const machine = defineMachine({
    name: 'doubling',
    collections: { none: collection() },
    commands: { double: (_, by: number) => 2 * by, negate: (_, by: number) => -by },
  });
  await using test = await startTestNode({ machine });
  const checked = test.client.for(machine).withSchemas({ double: schema });
  await t.rejects(checked.send('double', 'x'), REFUSED);
  await t.rejects(checked.sendMany('double', ['1', 'x']), REFUSED);
  t.strictSame([await checked.send('double', '2'), await checked.send('negate', 2)], [4, -2]);
});
