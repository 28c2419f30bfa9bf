// @shares-process
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/client/index.ts';
import { FakeCluster } from '../../../client/support/fake-cluster.ts';

t.test('all stack operations work', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await Client.connect({ addresses: [`http://${cluster.addresses[0]!}/`] });

  t.equal(await client.create('a'), true);
  t.equal(await client.create('a'), false);
  t.equal(await client.exists('a'), true);
  t.equal(await client.exists('b'), false);
  t.equal(await client.pop('a'), undefined, 'an empty stack gives undefined');
  t.equal(await client.top('a'), undefined);
  await t.rejects(client.pop('b'), { code: 'NOT_FOUND', outcome: 'not_applied' });
  await t.rejects(client.top('b'), { code: 'NOT_FOUND' });
  await t.rejects(client.size('b'), { code: 'NOT_FOUND' });

  t.equal(await client.push('a', { id: 1, list: [null, 'é', 2 ** 40] }), 1);
  t.equal(await client.push('a', null), 2);
  t.equal(await client.pop('a'), null, 'a nil value is null, not undefined');
  t.strictSame(await client.top('a'), { id: 1, list: [null, 'é', 2 ** 40] });
  t.equal(
    await client.pushMany(
      'a',
      Array.from({ length: 300 }, (_, i) => i),
    ),
    301,
  );
  t.equal(await client.size('a'), 301);
  t.strictSame(await client.popMany('a', 3), [299, 298, 297]);
  t.equal(await client.pushEncoded('a', Uint8Array.of(0x93, 1, 2, 3)), 299);
  t.strictSame([...(await client.topEncoded('a'))!], [0x93, 1, 2, 3]);
  t.strictSame([...(await client.popEncoded('a'))!], [0x93, 1, 2, 3]);
  t.strictSame((await client.popMany('a', 1000)).length, 298);
  t.strictSame(await client.popMany('a', 5), []);
  t.equal(await client.drop('a'), true);
  t.equal(await client.drop('a'), false);

  const stack = client.stack<number>('typed');
  t.equal(await stack.push(7), 1);
  t.equal(await stack.top(), 7);
  t.equal((await stack.pop())! + 1, 8);
});

t.test('list pages through all stacks', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await Client.connect({ addresses: cluster.addresses });
  await Promise.all(Array.from({ length: 25 }, (_, i) => client.push(`s${String(i).padStart(2, '0')}`, i)));
  await client.create('other');
  const names: string[] = [];
  for await (const { name, size } of client.list({ prefix: 's', pageSize: 10 })) {
    names.push(name);
    t.equal(size, 1);
  }
  t.equal(names.length, 25);
  t.strictSame(names, [...names].sort());
});
