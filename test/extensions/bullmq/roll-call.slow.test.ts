// @shares-process
import { setImmediate } from 'node:timers/promises';
import t from '../../support/tap.ts';
import { BullConnection } from '../../../lib/extensions/bullmq/client/bull-connection.ts';
import { Presence } from '../../../lib/extensions/bullmq/client/presence.ts';
import { Listing } from '../../../lib/extensions/bullmq/state/calls.ts';
import { Client } from '../../../lib/index.ts';
import type { StandardSchema } from '../../../lib/util/standard-schema.ts';
import { startOneNode } from '../../support/cluster/one-node.ts';
import { until } from '../../support/until.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';

for (const namespace of [undefined, 'shop'])
  t.test(`the leader removes a silent worker, and no other: ${namespace ?? 'no'} namespace`, async (t) => {
    const simulation = new SimulatedCluster();
    const within = async <T>(ms: number, call: Promise<T>): Promise<T> =>
      (await Promise.all([call, simulation.run(ms)]))[0];
    await simulation.run(3000);
    const follower = simulation.followers[0]!;
    const client = Client.local(follower.raft!, { namespace });
    t.teardown(() => client.close());
    const connection = BullConnection.of(client);
    const enter = (id: string, forMs: number): Promise<unknown> =>
      within(200, connection.send('announce', 'q', [id, '', forMs], {}));
    const report = (id: string): Promise<boolean> =>
      connection.reportPresence('q', id, new AbortController().signal);
    const listedAfter = async (reports: number): Promise<string[]> => {
      for (let i = 0; i < reports; i++) {
        t.equal(await within(Listing.reportMs, report('alive')), true);
        if (i % 2 === 0) await enter('brief', Listing.briefMs);
      }
      return (await within(200, connection.ask('clients', 'q', [], {}))).map(([id]) => id);
    };
    for (const id of ['alive', 'dead']) await enter(id, Listing.longMs);
    t.strictSame(await listedAfter(6), ['alive', 'brief']);
    t.equal(await within(200, report('dead')), false, 'it learns that it must list itself again');
    await enter('dies with the leader', Listing.longMs);
    simulation.leader!.crash(false);
    await simulation.run(3000);
    t.strictSame(await listedAfter(6), ['alive', 'brief']);
  });

t.test('a worker takes a long lease only once the leader takes its reports', async (t) => {
  for (const isAnswered of [false, true]) {
    const leases: number[] = [];
    const send = async (_call: string, _queue: string, [, , forMs]: number[]): Promise<number> =>
      leases.push(forMs!);
    const presence = new Presence(
      {
        send,
        reportPresence: async () => (isAnswered ? true : Promise.reject(new Error('no leader'))),
      } as never,
      'q',
    );
    await presence.enter('', {});
    await setImmediate();
    await presence.leave();
    t.equal(Math.max(...leases), isAnswered ? Listing.longMs : Listing.briefMs);
  }
});

t.test('the renewal of a listing overtakes a write that waits', async (t) => {
  const node = await startOneNode(t);
  await using client = Client.local(node, { timeoutMs: 60_000 });
  await using other = Client.local(node);
  const validated = Promise.withResolvers<{ value: unknown }>();
  const schema: StandardSchema = {
    '~standard': { version: 1, vendor: 'test', validate: () => validated.promise },
  };
  const connection = BullConnection.of(client);
  const reported = Promise.withResolvers<boolean>();
  const presence = new Presence(
    { send: connection.send.bind(connection), reportPresence: () => reported.promise } as never,
    'q',
  );
  const observer = BullConnection.of(other);
  const listed = async (): Promise<string[]> =>
    (await observer.ask('clients', 'q', [], {})).map(([id]) => id);
  await presence.enter('', {});
  const [id] = await listed();
  await observer.send('announce', 'q', [id!, '', 0], {});
  const slow = client.map('slow', { schema }).put('key', 1);
  reported.resolve(false);
  await until('the worker is listed again', async () => (await listed()).length === 1);
  validated.resolve({ value: 1 });
  await slow;
  await presence.leave();
  t.strictSame(await listed(), []);
});
