// @shares-process
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client/index.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

t.test('values without an encoding and wrong arguments reject, and affect no other call', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await Client.connect({ addresses: cluster.addresses });
  await t.rejects(
    client.push('a', () => 1),
    TypeError,
  );
  await t.rejects(client.push(undefined as never, 1), TypeError);
  await t.rejects(client.popMany('a', -1), RangeError);
  await t.rejects(client.push('a', 1, { idempotencyKey: 'k'.repeat(256) }), RangeError);
  const reentrant = {
    get now(): Promise<number> {
      return client.push('a', 2);
    },
  };
  await t.rejects(client.push('a', reentrant), /while the body of another/);
  await t.rejects(client.push('a', 1, { idempotencyKey: 'cut in half \ud83d' }), TypeError);
  await t.rejects(client.top('a', { level: 'Local' as never }), RangeError);
  t.equal(await client.push('a', 1), 1);
  t.equal(client.outstanding, 0);
});

t.test('an invalid signal fails the call at once, and the client continues', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await Client.connect({ addresses: cluster.addresses });
  for (const signal of [new AbortController(), null, {}])
    await t.rejects(client.push('a', 1, { signal: signal as never, timeoutMs: 30 }), TypeError);
  t.equal(client.outstanding, 0);
  await client.drain();
  t.equal(await client.push('a', 1), 1);
  cluster.node(1).onFrame = () => {};
  await t.rejects(client.push('a', 2, { timeoutMs: 30 }), { code: 'TIMEOUT' });
  t.equal(client.outstanding, 0);
});
