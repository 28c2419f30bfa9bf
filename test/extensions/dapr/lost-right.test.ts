// @shares-process
// A message that was taken for an app reaches it, although the gateway has lost its right in the meantime.
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { startServer } from '../../../lib/server.ts';
import { systemRuntime } from '../../../lib/util/runtime.ts';
import { until } from '../../support/until.ts';
import { AuthFile } from '../../server/access/support/auth-file.ts';
import { HoldingNode } from '../../server/support/holding-node.ts';
import { TestComponent } from './support/component.ts';
import type { Answer } from './support/sidecar.ts';

/** A worker does not start a job whose lease has expired, so the lease must outlast any pause of this process. */
const LEASE_MS = 20_000;

t.test('a message outlives the right of the gateway that has taken it', async (t) => {
  let skippedMs = 0;
  const holding = await HoldingNode.start(t, {
    ...systemRuntime,
    now: () => systemRuntime.now() + skippedMs,
    wallNow: () => systemRuntime.wallNow() + skippedMs,
  });
  const file = new AuthFile(t);
  const token = file.add('gateway', ['read', 'write']);
  file.write();
  const server = await startServer({ node: holding.node, listen: { port: 0 }, auth: file.path });
  t.teardown(() => server.close());
  const gateway = await TestComponent.startWith(
    t,
    await Client.connect({ addresses: [server.address], token }),
  );
  const others = await TestComponent.startWith(t, Client.local(holding.real));

  const app = gateway.sidecar('pubsub');
  const properties = { consumerID: 'app', leaseMs: String(LEASE_MS), backoffMs: '1' };
  await app.call('PubSub/Init', { metadata: { properties } });
  const got: string[] = [];
  const stream = app.pull('orders');
  stream.on('error', () => undefined);
  stream.on('data', ({ data, id }: Answer) => {
    got.push(data.toString());
    stream.write({ ackMessageId: id });
  });
  await until('the app to wait for messages', () => holding.real.metrics().takers === 1);

  holding.hold();
  const publisher = others.sidecar('pubsub');
  await publisher.call('PubSub/Publish', {
    topic: 'orders',
    pubsubName: 'pubsub',
    data: Buffer.from('first'),
  });
  await holding.untilHeld(1);
  file.users['gateway']!.rights = [];
  file.write();
  await server.reload();
  holding.release();
  await until('the app to have the message', () => got.length === 1);

  // It could not be acknowledged, so it is still there, and comes again.
  const left = async (): Promise<number> => {
    let jobs = 0;
    for await (const { waiting, delayed, taken } of others.client.queues()) jobs += waiting + delayed + taken;
    return jobs;
  };
  t.equal(await left(), 1);
  file.users['gateway']!.rights = ['read', 'write'];
  file.write();
  await server.reload();
  skippedMs = LEASE_MS;
  await until('the message to be acknowledged', async () => (await left()) === 0);
  t.strictSame([...new Set(got)], ['first']);
});
