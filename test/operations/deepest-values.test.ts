// @shares-process
import t from '../support/tap.ts';
import { Client } from '../../lib/client.ts';
import '../../lib/built-in/client.ts';
import { Limits } from '../../protocol/constants.ts';
import { ask } from '../server/support/http.ts';
import { serveOneNode } from '../server/support/serve-one-node.ts';

const { node, port } = await serveOneNode(t);
const client = Client.local(node);
t.teardown(() => client.close());

const json = '['.repeat(Limits.maxValueDepth) + ']'.repeat(Limits.maxValueDepth);
const value: unknown = JSON.parse(json);

async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const list: Item[] = [];
  for await (const item of items) list.push(item);
  return list;
}

// Each list has two items, because the last element of a response is not scanned.
t.test('the deepest value can be read within the lists and records of a response', async (t) => {
  const [stack, map, queue] = [client.stack('deep'), client.map('deep'), client.queue('deep')];
  await stack.pushMany([value, value]);
  t.strictSame(await stack.range(), [value, value]);
  await Promise.all([map.put('a', value), map.put('b', value)]);
  t.match(await all(map.list()), [{ value }, { value }]);
  await queue.pushMany([value, value]);
  t.match(await all(queue.list('waiting')), [{ value }, { value }]);
  const merged = client.merged.map('deep');
  await Promise.all([merged.put('a', value), merged.put('b', value)]);
  t.match((await ask(port, '/v1/merged/maps/deep')).text, `"value":${json}},{`);
  t.match(
    await client.transaction(async (tx) => [await all(tx.map('deep').list()), await tx.stack('deep').top()]),
    [[{ value }, { value }], value],
  );
  const changes = [{ op: 'stacks.pop', name: 'deep', count: 2 }];
  const options = { body: JSON.stringify({ changes }), headers: { 'idempotency-key': 'deep' } };
  t.match((await ask(port, '/v1/transactions', options)).text, `[[${json},${json}]]`);
});
