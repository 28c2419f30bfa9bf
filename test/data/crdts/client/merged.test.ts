// @shares-process
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/client.ts';
import { startServer } from '../../../../lib/server.ts';
import { until } from '../../../support/until.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';

const cluster = await NodeCluster.start(t, 3);
await cluster.leader();

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = [];
  for await (const item of items) list.push(item);
  return list;
}

t.test('a client that keeps asking does not prevent its node from receiving changes', async (t) => {
  let turns = 0;
  setImmediate(() => turns++);
  // Each client is new, as with `Client.local(node).merged` in the condition of a loop.
  for (let i = 0; i < 100 && turns === 0; i++)
    t.equal(await Client.local(cluster.node(1)).merged.counter('nothing').get(), 0);
  t.equal(turns, 1);
});

t.test('counters, sets and maps work', async (t) => {
  const { merged } = Client.local(cluster.node(1));
  const likes = merged.counter('likes');
  t.equal(await likes.get(), 0);
  t.equal(await likes.add(), 1);
  t.equal(await likes.add(4, { idempotencyKey: 'once' }), 5);
  t.equal(await likes.add(4, { idempotencyKey: 'once' }), 5);
  await t.rejects(likes.add(0.5), { code: 'BAD_COMMAND', outcome: 'not_applied' });
  await t.rejects(merged.counter(5 as never).get(), { code: 'BAD_COMMAND', outcome: 'not_applied' });

  const tags = merged.set('tags');
  await t.rejects(tags.add(5 as never), { code: 'BAD_COMMAND', message: /member must be a string/ });
  t.equal(await tags.add('new'), true);
  t.equal(await tags.add('new'), false);
  t.equal(await tags.has('new'), true);
  t.equal(await tags.remove('new'), true);
  t.equal(await tags.remove('new'), false);
  await Promise.all(Array.from({ length: 1100 }, (_, i) => tags.add(`tag ${i}`)));
  t.equal((await all(tags.values())).length, 1100, 'page by page');
  t.equal((await all(tags.values('tag 10'))).length, 111);

  const settings = merged.map<{ dark: boolean } | null>('settings');
  t.equal(await settings.get('ann'), undefined);
  await settings.put('ann', { dark: true });
  await settings.put('bob', null);
  t.strictSame(await settings.get('ann'), { dark: true });
  t.equal(await settings.get('bob'), null);
  t.strictSame(await all(settings.entries('a')), [['ann', { dark: true }]]);
  t.equal(await settings.delete('bob'), true);
  t.equal(await settings.delete('bob'), false);

  t.strictSame(await all(merged.counters()), [{ name: 'likes', size: 5 }]);
  t.strictSame(await all(merged.sets()), [{ name: 'tags', size: 1100 }]);
  t.strictSame(await all(merged.maps('s')), [{ name: 'settings', size: 1 }]);
});

t.test('a name is dropped on all nodes', async (t) => {
  const clients = cluster.nodes.map((node) => Client.local(node));
  const counters = clients.map(({ merged }) => merged.counter('old'));
  await counters[0]!.add(3);
  await until('all to know it', async () =>
    (await Promise.all(counters.map((counter) => counter.get()))).every((value) => value === 3),
  );
  await until('the drop', async () => {
    await counters[1]!.drop();
    return true;
  });
  await until('all to have forgotten it', async () =>
    (await Promise.all(counters.map((counter) => counter.get()))).every((value) => value === 0),
  );
  t.equal(await counters[2]!.add(), 1);
});

t.test('a client continues when the cluster has no majority', async (t) => {
  const server = await startServer({ node: cluster.node(1), listen: { port: 0 } });
  t.teardown(() => server.close());
  await using client = await Client.connect({ addresses: [server.address], timeoutMs: 60_000 });
  await Promise.all([cluster.stop(2), cluster.stop(3)]);
  t.equal(await client.merged.counter('alone').add(2), 2);
  await until('the answers to say who is missing', async () => {
    t.equal(await client.merged.counter('alone').get(), 2);
    return client.merged.unheard.join() === '2,3';
  });
  await t.rejects(client.merged.counter('alone').drop({ timeoutMs: 300 }), { code: /NO_LEADER|TIMEOUT/ });
});
