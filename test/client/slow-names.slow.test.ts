// @shares-process
// What takes seconds here is a name server.
import dns from 'node:dns';
import t from '../support/tap.ts';
import { Client } from '../../lib/client/index.ts';
import { FakeCluster } from './support/fake-cluster.ts';

t.test('a slow name server does not prevent a connection', async (t) => {
  const { lookup } = dns;
  t.teardown(() => (dns.lookup = lookup));
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  let lookups = 0;
  dns.lookup = ((_host: string, options: dns.LookupOneOptions, callback: () => void) => {
    lookups++;
    setTimeout(() => {
      lookup('127.0.0.1', options, callback);
    }, 2100);
  }) as unknown as typeof lookup;
  const addresses = [`slow.test:${cluster.node(1).port}`];
  await using client = await Client.connect({ addresses, connectTimeoutMs: 60_000 });
  t.equal(await client.push('a', 1), 1);
  t.equal(lookups, 1);
});
