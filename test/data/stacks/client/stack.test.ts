// @shares-process
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/client.ts';
import { FakeCluster } from '../../../client/support/fake-cluster.ts';

t.test('all stack operations work', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await Client.connect({ addresses: [`http://${cluster.addresses[0]!}/`] });

  t.equal(await client.stack('a').create(), true);
  t.equal(await client.stack('a').create(), false);
  t.equal(await client.stack('a').exists(), true);
  t.equal(await client.stack('b').exists(), false);
  t.equal(await client.stack('a').pop(), undefined, 'an empty stack gives undefined');
  t.equal(await client.stack('a').top(), undefined);
  await t.rejects(client.stack('b').pop(), { code: 'NOT_FOUND', outcome: 'not_applied' });
  await t.rejects(client.stack('b').top(), { code: 'NOT_FOUND' });
  await t.rejects(client.stack('b').size(), { code: 'NOT_FOUND' });

  t.equal(await client.stack('a').push({ id: 1, list: [null, 'é', 2 ** 40] }), 1);
  t.equal(await client.stack('a').push(null), 2);
  t.equal(await client.stack('a').pop(), null, 'a nil value is null, not undefined');
  t.strictSame(await client.stack('a').top(), { id: 1, list: [null, 'é', 2 ** 40] });
  t.equal(await client.stack('a').pushMany(Array.from({ length: 300 }, (_, i) => i)), 301);
  t.equal(await client.stack('a').size(), 301);
  t.strictSame(await client.stack('a').popMany(3), [299, 298, 297]);
  t.equal(await client.stack('a').pushEncoded(Uint8Array.of(0x93, 1, 2, 3)), 299);
  t.strictSame([...(await client.stack('a').topEncoded())!], [0x93, 1, 2, 3]);
  t.strictSame([...(await client.stack('a').popEncoded())!], [0x93, 1, 2, 3]);
  t.strictSame((await client.stack('a').popMany(1000)).length, 298);
  t.strictSame(await client.stack('a').popMany(5), []);
  t.equal(await client.stack('a').drop(), true);
  t.equal(await client.stack('a').drop(), false);

  const stack = client.stack<number>('typed');
  t.equal(await stack.push(7), 1);
  t.equal(await stack.top(), 7);
  t.equal((await stack.pop())! + 1, 8);
});

t.test('list pages through all stacks', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await Client.connect({ addresses: cluster.addresses });
  await Promise.all(
    Array.from({ length: 25 }, (_, i) => client.stack(`s${String(i).padStart(2, '0')}`).push(i)),
  );
  await client.stack('other').create();
  const names: string[] = [];
  for await (const { name, size } of client.stacks('s', { pageSize: 10 })) {
    names.push(name);
    t.equal(size, 1);
  }
  t.equal(names.length, 25);
  t.strictSame(names, [...names].sort());
});
