// Two copies of one app with equal names share three real processes, whose leaders are killed under load.
import t from '../../support/tap.ts';
import type { Client } from '../../../lib/client.ts';
import { AuthFile } from '../../server/access/support/auth-file.ts';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import { pause, until } from '../../support/until.ts';

interface Shop {
  readonly ordered: readonly string[];
  /** Stops ordering, and resolves when all orders are shipped. */
  finish(): Promise<void>;
}

/** Shops sell as fast as they can only before a kill: that would merely delay the start of a node. */
let isRush = false;

/** It knows nothing of namespaces. Its orders have the same numbers and idempotency keys in each copy. */
function openShop(client: Client, brand: string): Shop {
  const ordered: string[] = [];
  const closing = new AbortController();
  let isOpen = true;
  let next = 0;
  const sell = async (): Promise<void> => {
    while (isOpen) {
      const order = `${brand} ${next}`;
      await client.queue('orders').push(order, { idempotencyKey: `order ${next++}` });
      ordered.push(order);
      for (let i = 0; i < 20 && !isRush; i++) await pause(50);
    }
  };
  const selling = Promise.all([sell(), sell()]);
  const shipping = client.queue('orders').work(
    (job) =>
      client.transaction((tx) => {
        tx.stack('shipped').push(job.value);
        tx.counter('sold').add(1);
        tx.ack(job);
      }),
    { concurrency: 8, leaseMs: 3000, signal: closing.signal, onError: () => undefined },
  );
  return {
    ordered,
    async finish() {
      isOpen = false;
      await selling;
      await until('all to be shipped', async () => (await client.counter('sold').get()) >= ordered.length);
      closing.abort();
      await shipping;
    },
  };
}

t.test('each ships its own orders once, and none of the other', async (t) => {
  const file = new AuthFile(t);
  file.anonymous = ['read', 'write'];
  const brands = ['apples', 'books'];
  const tokens = brands.map((namespace) => {
    const token = file.add(namespace, ['read', 'write']);
    Object.assign(file.users[namespace]!, { namespace });
    return token;
  });
  file.write();
  const cluster = await TestCluster.start(t, { args: ['--auth', file.path, '--snapshot-log-mb', '1'] });
  const clients = await Promise.all(tokens.map((token) => cluster.client({ token, timeoutMs: 60_000 })));
  const operator = await cluster.client();
  const shops = clients.map((client, i) => openShop(client, brands[i]!));

  const sellMore = async (count: number): Promise<void> => {
    const before = shops.map(({ ordered }) => ordered.length);
    await until('more orders', () => shops.every(({ ordered }, i) => ordered.length > before[i]! + count));
  };
  for (let kills = 0; kills < 2; kills++) {
    await sellMore(2);
    const leader = await cluster.settled();
    // It starts again from a snapshot with both namespaces.
    await until('a snapshot', async () => {
      await operator.map('ballast').put('key', Buffer.alloc(600 << 10));
      return ((await leader.status())?.snapshotIndex ?? 0) > 0;
    });
    isRush = true;
    await sellMore(30);
    await leader.kill();
    isRush = false;
    leader.start();
  }
  await Promise.all(shops.map((shop) => shop.finish()));
  await cluster.converged();

  for (const [i, client] of clients.entries()) {
    const { ordered } = shops[i]!;
    t.equal(await client.counter('sold').get(), ordered.length);
    t.strictSame((await client.stack('shipped').popMany(ordered.length + 1)).sort(), ordered.toSorted());
  }
  t.equal(await operator.counter('sold').get(), 0, 'default has sold nothing');
});
