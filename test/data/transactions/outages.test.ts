// The timeout of a transaction covers its reads.
import t from '../../support/tap.ts';
import type { Client } from '../../../lib/client.ts';
import { faultOf } from '../../../lib/client/whose-fault.ts';
import type { CordwoodError } from '../../../protocol/errors.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';

async function withoutQuorum(): Promise<{ cluster: SimulatedCluster; client: Client }> {
  const cluster = await SimulatedCluster.start();
  const client = cluster.clientAt(cluster.followers[0]!.id, { timeoutMs: 5000 });
  await cluster.settle(client.map('stock').put('apple', 3));
  for (const { id } of cluster.nodes) cluster.isolate(id);
  return { cluster, client };
}

function sell(client: Client, timeoutMs: number): Promise<void> {
  return client.transaction(
    async (tx) => {
      const stock = tx.map<number>('stock');
      stock.put('apple', (await stock.get('apple'))! - 1);
    },
    { timeoutMs },
  );
}

t.test('a transaction outlasts an outage that ends a plain read', async (t) => {
  const { cluster, client } = await withoutQuorum();
  const sold = sell(client, 40_000);
  await t.rejects(cluster.settle(client.map('stock').get('apple', { timeoutMs: 8000 })));
  cluster.network.heal();
  await cluster.settle(sold);
  t.equal(await cluster.settle(client.map('stock').get('apple')), 2);
});

t.test('so does a commit that cannot be sent, but not beyond the timeout of its transaction', async (t) => {
  const { cluster, client } = await withoutQuorum();
  await t.rejects(cluster.settle(client.map('stock').get('apple')));
  const count = (timeoutMs: number) => client.transaction((tx) => tx.counter('sold').add(), { timeoutMs });
  const patient = count(60_000);
  await t.rejects(cluster.settle(count(7000)), { code: 'NO_LEADER', outcome: 'not_applied' });
  cluster.network.heal();
  await cluster.settle(patient);
  t.equal(await cluster.settle(client.counter('sold').get()), 1);
});

t.test('a longer outage ends it and its reads, and is not blamed on the program', async (t) => {
  const { cluster, client } = await withoutQuorum();
  const error = await cluster.settle(sell(client, 10_000).catch((error: unknown) => error as CordwoodError));
  t.match(error, { code: 'TIMEOUT', outcome: 'not_applied', message: /10000 ms.*did not answer a read/ });
  t.equal(faultOf(error!), undefined);
  await cluster.settle(client.drain(), 1000);
});
