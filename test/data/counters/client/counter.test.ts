// @shares-process
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/client.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';

const node = await startOneNode(t);
const client = Client.local(node);

t.test('no two calls get the same number', async (t) => {
  const orders = client.counter('orders');
  const numbers = await Promise.all(Array.from({ length: 100 }, () => orders.add()));
  t.equal(new Set(numbers).size, 100);
  t.equal(await orders.get(), 100);
  t.equal(await orders.add(-40), 60);
});

t.test('a sum beyond 2^53 - 1 and fractions are refused', async (t) => {
  const counter = client.counter('full');
  await counter.add(Number.MAX_SAFE_INTEGER);
  await t.rejects(counter.add(), { code: 'LIMIT', outcome: 'not_applied' });
  t.equal(await counter.get(), Number.MAX_SAFE_INTEGER);
  await t.rejects(counter.add(0.5), { code: 'BAD_COMMAND' });
  await t.rejects(client.counter('').add(), { code: 'BAD_COMMAND' });
});

t.test('counters are listed and deleted', async (t) => {
  await Promise.all(Array.from({ length: 1100 }, (_, i) => client.counter(`many/${i}`).add(i)));
  let sum = 0;
  for await (const { value } of client.counters('many/')) sum += value;
  t.equal(sum, (1099 * 1100) / 2);
  t.equal(await client.counter('many/7').delete(), true);
  t.equal(await client.counter('many/7').delete(), false);
  t.equal(await client.counter('many/7').get(), 0);
});
