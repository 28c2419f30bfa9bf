// @shares-process
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

t.test('values without an encoding and wrong arguments reject, and affect no other call', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await Client.connect({ addresses: cluster.addresses });
  await t.rejects(
    client.stack('a').push(() => 1),
    TypeError,
  );
  await t.rejects(client.stack(undefined as never).push(1), TypeError);
  await t.rejects(client.stack('a').popMany(-1), RangeError);
  await t.rejects(client.stack('a').push(1, { idempotencyKey: 'k'.repeat(256) }), RangeError);
  const reentrant = {
    get now(): Promise<number> {
      return client.stack('a').push(2);
    },
  };
  await t.rejects(client.stack('a').push(reentrant), /while the body of another/);
  await t.rejects(client.stack('a').push(1, { idempotencyKey: 'cut in half \ud83d' }), TypeError);
  await t.rejects(client.stack('a').top({ level: 'Local' as never }), RangeError);
  t.equal(await client.stack('a').push(1), 1);
  t.equal(client.outstanding, 0);
});

t.test('an invalid signal fails the call at once, and the client continues', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await Client.connect({ addresses: cluster.addresses });
  for (const signal of [new AbortController(), null, {}])
    await t.rejects(client.stack('a').push(1, { signal: signal as never, timeoutMs: 30 }), TypeError);
  t.equal(client.outstanding, 0);
  await client.drain();
  t.equal(await client.stack('a').push(1), 1);
  cluster.node(1).onFrame = () => {};
  await t.rejects(client.stack('a').push(2, { timeoutMs: 30 }), { code: 'TIMEOUT' });
  t.equal(client.outstanding, 0);
});
