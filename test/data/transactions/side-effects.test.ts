// Which commands count as writes of a transaction's function.
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client/index.ts';
import { TICK_MS } from '../../../lib/client/calls/running-clock.ts';
import { serveOneNode } from '../../server/support/serve-one-node.ts';
import { expectWarnings } from '../../support/expect-warnings.ts';
import { until } from '../../support/until.ts';

expectWarnings(t, 'CORDWOOD_WRITE_IN_TRANSACTION');

const { node, port } = await serveOneNode(t);
const rival = Client.local(node);
const BLAME = /writes through a client/;

/** Makes a transaction lose twice, and resolves to its error, which says whether its function has written. */
async function loseTwice(client: Client, inSecondAttempt: () => Promise<unknown>): Promise<string> {
  let attempts = 0;
  const ended = client.transaction(
    async (tx) => {
      if (++attempts === 2) await inSecondAttempt();
      const count = await tx.counter('contended').get();
      // With a key, this command is not a repeated write.
      await rival.counter('contended').add(1, { idempotencyKey: `${count}` });
      tx.counter('contended').add(1);
    },
    { maxAttempts: 2 },
  );
  return ended.then(String, String);
}

async function takeJob(client: Client): Promise<{ ack(): Promise<void> }> {
  await client.queue('q').push(1);
  return (await client.queue('q').take())!;
}

t.test("a transaction is not blamed for another caller's ack that its read sends off", async (t) => {
  await using client = Client.local(node);
  const job = await takeJob(client);
  let letAck!: () => void;
  const mayAck = new Promise<void>((resolve) => (letAck = resolve));
  const acked = mayAck.then(() => job.ack());
  const error = await loseTwice(client, async () => {
    letAck();
    await mayAck;
    await client.counter('other').get();
  });
  await acked;
  t.match(error, /in all 2 attempts/);
  t.notMatch(error, BLAME);
});

t.test(
  'a transaction is not blamed for the listeners of a connection that its read has opened',
  async (t) => {
    const sockets: Socket[] = [];
    const proxy = createServer((near) => {
      const far = connect(port, '127.0.0.1');
      for (const socket of [near, far]) sockets.push(socket.on('error', () => undefined));
      near.pipe(far).pipe(near);
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    t.teardown(() => {
      for (const socket of sockets) socket.destroy();
      proxy.close();
    });
    const addresses = [`127.0.0.1:${(proxy.address() as AddressInfo).port}`];
    await using client = await Client.connect({ addresses, preferLeader: false, stallMs: 200 });
    let connects = 0;
    client.on(
      'connect',
      () =>
        void rival
          .counter('connects')
          .add(1)
          .then(() => connects++),
    );
    const error = await loseTwice(client, async () => {
      // An idle client stops its timer. The read starts it again, and the timer replaces the silent connection.
      await sleep(4 * TICK_MS);
      for (const socket of sockets) socket.unpipe();
      await client.counter('other').get();
      await until('the listener has written', () => connects > 0);
    });
    t.match(error, /in all 2 attempts/);
    t.notMatch(error, BLAME);
  },
);

t.test('a transaction is blamed for its own commands, also if they are sent later', async (t) => {
  await using client = Client.local(node);
  const job = await takeJob(client);
  t.match(await loseTwice(client, () => Promise.all([job.ack(), client.counter('other').get()])), BLAME);
  t.match(await loseTwice(client, () => client.counter('other').add(1)), BLAME);
});
