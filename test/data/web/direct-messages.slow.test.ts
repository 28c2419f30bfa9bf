// @shares-process
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { Client, RaftNode, type Subscription } from '../../../lib/index.ts';
import { LocalChannel } from '../../../lib/client/link/local-channel.ts';
import type { Channel } from '../../../lib/client/link/channel.ts';
import { startServer } from '../../../lib/server.ts';
import { Lane } from '../../../protocol/constants.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { replacing } from '../../support/replacing.ts';
import { freePorts } from '../../support/free-ports.ts';
import t from '../../support/tap.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';
import { shareOneNode } from '../namespaces/support/tenants.ts';

const DIRECT = { durable: false };
const GAP = 'a gap';
const range = (length: number): number[] => Array.from({ length }, (_, i) => i);

interface Listener extends Subscription {
  /** Resolves to the messages and gaps since the last call, once the latest of them is `last`. */
  upTo(last: unknown): Promise<unknown[]>;
}

async function listen(client: Client, name: string, options = DIRECT): Promise<Listener> {
  const events: unknown[] = [];
  const subscription = await client
    .topic(name, options)
    .subscribe((message) => events.push(message), { onMissed: () => events.push(GAP) });
  const upTo = async (last: unknown): Promise<unknown[]> => {
    await until(`${String(last)} on ${name}`, () => events.at(-1) === last);
    return events.splice(0);
  };
  return { ...subscription, upTo };
}

let isDropping = false;
let brokenLink: number[] = [];
const cluster = await NodeCluster.start(t, 3, {
  electionTimeoutMs: 3000,
  machineOf: () => builtInMachine(),
  through: (id, transport) =>
    replacing(transport, {
      send: (peer, lane, parts) =>
        (isDropping && lane === Lane.messages) ||
        (brokenLink.includes(id) && brokenLink.includes(peer)) ||
        transport.send(peer, lane, parts),
    }),
});
const leader = await cluster.leader();
const nodes = [leader, ...cluster.nodes.filter((node) => node !== leader)];
await Promise.all(nodes.map((node) => node.ready()));
const [atLeader, here, there] = nodes.map((node) => Client.local(node)) as [Client, Client, Client];

t.test('messages reach embedded and remote subscribers in order, and no disk', async (t) => {
  await using server = await startServer({ node: leader, listen: { port: 0 } });
  await using remote = await Client.connect({ addresses: [server.address] });
  const listeners = await Promise.all(
    [atLeader, here, here, there, remote].map((one) => listen(one, 'chat')),
  );
  for (const publisher of [here, remote]) {
    const chat = publisher.topic('chat', DIRECT);
    const messages = [...range(500), { bytes: Buffer.alloc(70, 1) }, null, 'confidential'];
    await publisher.topic('other', DIRECT).publish('elsewhere');
    await Promise.all(messages.map((message) => chat.publish(message)));
    for (const listener of listeners) t.strictSame(await listener.upTo('confidential'), messages);
  }
  const isStored = (text: string): boolean =>
    cluster.disks.some((disk) =>
      [...disk.files()].some((file) => Buffer.from(disk.content(file)).includes(text)),
    );
  await here.topic('other').publish('a durable one');
  t.strictSame([isStored('a durable one'), isStored('confidential')], [true, false]);

  await listeners[1]!.close();
  await there.topic('chat', DIRECT).publish('late');
  t.strictSame(await listeners[2]!.upTo('late'), ['late'], "the client's other subscription continues");
  t.strictSame(await listeners[1]!.upTo(undefined), []);
  for (const listener of listeners) await listener.close();
});

t.test('publisher and subscriber need not agree on the option', async (t) => {
  const listeners = [await listen(there, 'mixed'), await listen(there, 'mixed', { durable: true })];
  for (const durable of [true, false]) {
    await here.topic('mixed', { durable }).publish(durable);
    for (const listener of listeners) t.strictSame(await listener.upTo(durable), [durable]);
  }
});

t.test('a loss between nodes is reported in its place, even if no message follows', async (t) => {
  await using listener = await listen(there, 'lossy');
  await using durable = await listen(there, 'logged', { durable: true });
  const topic = here.topic('lossy', DIRECT);
  for (const number of range(4)) {
    isDropping = number % 2 === 1;
    await topic.publish(number);
    isDropping = false;
    if (number === 2) t.strictSame(await listener.upTo(2), [0, GAP, 2]);
  }
  t.strictSame(await listener.upTo(GAP), [GAP]);
  await here.topic('logged').publish(1);
  t.strictSame(await durable.upTo(1), [1], 'a durable topic has no gap');
});

t.test(
  'a link that stays broken is a finding, and its subscribers are told through a third node',
  async (t) => {
    await using listener = await listen(there, 'cut');
    const [sender, receiver] = [nodes[1]!, nodes[2]!];
    const lost = (): unknown[] =>
      receiver.explain().findings.flatMap(({ code, peer }) => (code === 'MESSAGES_LOST' ? [peer] : []));
    brokenLink = [sender.id, receiver.id];
    for (const number of range(2)) {
      await here.topic('cut', DIRECT).publish(number);
      t.strictSame(await listener.upTo(GAP), [GAP]);
      t.strictSame(lost(), [sender.id]);
    }
    brokenLink = [];
    await until('the finding to end', () => lost().length === 0);
  },
);

t.test('drain waits for messages, but not for subscriptions', async (t) => {
  await using client = Client.local(nodes[1]!);
  await using _ = await listen(client, 'drained');
  const topic = client.topic('drained', DIRECT);
  let published = 0;
  for (const i of range(6)) void topic.publish(i).then(() => published++);
  await client.drain();
  t.equal(published, 6);
  let isDrained = false;
  await client.status();
  void client.drain().then(() => (isDrained = true));
  for (const _ of range(5)) await client.status();
  t.ok(isDrained, 'an idle subscription does not delay it');
});

t.test('a subscriber that stops reading loses its backlog, and delays no other', async (t) => {
  const channel: Channel = new LocalChannel(leader);
  let isStalled = false;
  await using slow = await Client.connect({ addresses: ['local:1'], stallMs: 600_000 }, () =>
    replacing(channel, { flush: () => (isStalled ? undefined : channel.flush()) }),
  );
  const [stalled, prompt] = [await listen(slow, 'large'), await listen(atLeader, 'large')];
  const topic = atLeader.topic('large', DIRECT);
  isStalled = true;
  for (const i of range(36)) await topic.publish(Buffer.alloc(1 << 20, i));
  await topic.publish('end');
  const summary = async (listener: Listener): Promise<unknown[]> =>
    (await listener.upTo('end')).map((event) => (Buffer.isBuffer(event) ? event[0] : event));
  t.strictSame(await summary(prompt), [...range(36), 'end']);
  isStalled = false;
  channel.flush();
  t.strictSame(await summary(stalled), [0, GAP, 33, 34, 35, 'end']);
});

t.test('neither a loop nor a burst of messages occupies the event loop', async (t) => {
  const topic = here.topic('busy', DIRECT);
  let turns = 0;
  let counter = setImmediate(function count() {
    turns++;
    counter = setImmediate(count);
  });
  t.teardown(() => clearImmediate(counter));
  for (const i of range(100)) await topic.publish(i);
  t.ok(turns >= 50, `a loop takes ${turns} turns`);
  turns = 0;
  await Promise.all(range(4000).map(() => topic.publish('x'.repeat(1000))));
  t.ok(turns >= 15, `a burst takes ${turns} turns`);
});

t.test('a remote subscriber reports a gap after a reconnection, and continues', async (t) => {
  const [port] = await freePorts(1);
  const first = await startServer({ node: leader, listen: { port: port! } });
  await using remote = await Client.connect({ addresses: [first.address] });
  await using listener = await listen(remote, 'again');
  await first.close();
  await using _ = await startServer({ node: leader, listen: { port: port! } });
  await listener.upTo(GAP);
  await atLeader.topic('again', DIRECT).publish(1);
  t.equal((await listener.upTo(1)).at(-1), 1);
  await listener.close();
});

t.test('invalid options and messages are refused', async (t) => {
  t.throws(() => here.topic('a', { durabel: false } as never), { message: /did you mean durable/ });
  t.throws(() => here.topic('a', { durable: 'false' } as never), { code: 'BAD_OPTION' });
  t.throws(() => here.topic('a'.repeat(250), DIRECT), { code: 'BAD_OPTION' });
  const topic = here.topic('a'.repeat(249), DIRECT);
  await t.resolves(topic.publish(1));
  await t.rejects(topic.publish(1, { idempotencyKey: 'k' }), { code: 'BAD_OPTION' });
  await t.rejects(topic.publish(new Map()), TypeError);
  await t.rejects(topic.publish(Buffer.alloc(5 << 20)), { code: 'TOO_LARGE', outcome: 'not_applied' });
});

t.test('an orderly shutdown is no gap, neither on that node nor on the others', async (t) => {
  const node = await cluster.leader();
  const listeners = await Promise.all(nodes.map((one) => listen(Client.local(one), 'farewell')));
  await Client.local(node).topic('farewell', DIRECT).publish(1);
  for (const listener of listeners) t.strictSame(await listener.upTo(1), [1]);
  await node.close();
  // The first frame of a new run shows whether the previous one had announced its end.
  const restarted = await cluster.startNode(node.id);
  await Client.local(restarted).topic('farewell', DIRECT).publish(2);
  for (const [i, listener] of listeners.entries())
    t.strictSame(await listener.upTo(nodes[i] === node ? undefined : 2), nodes[i] === node ? [] : [2]);
});

t.test('publishing and subscribing work without a majority', async (t) => {
  for (const id of [2, 3]) await cluster.node(id).close({ transfer: false });
  const client = Client.local(cluster.node(1));
  await using listener = await listen(client, 'alone');
  await client.topic('alone', DIRECT).publish(1);
  t.strictSame(await listener.upTo(1), [1]);
});

t.test('namespaces and permissions apply as to durable messages', async (t) => {
  const shared = await shareOneNode(t);
  const connect = async (name: string, namespace: string, ...only: object[]): Promise<Client> =>
    (await shared.user(name, { namespace, only })).connect();
  const shop = await connect('shop', 'shop', { role: 'topic', name: 'chat' });
  const blog = await connect('blog', 'blog', { role: 'topic', name: 'chat' });
  const reader = await connect('reader', 'shop', { role: 'read-only', name: 'topic:chat' });
  const [inShop, inDefault] = [Client.local(shared.node, { namespace: 'shop' }), Client.local(shared.node)];
  const listeners = await Promise.all([reader, inShop, blog, inDefault].map((one) => listen(one, 'chat')));
  for (const [name, client] of Object.entries({ shop, blog, inDefault }))
    await client.topic('chat', DIRECT).publish(name);
  for (const [i, name] of ['shop', 'shop', 'blog', 'inDefault'].entries())
    t.strictSame(await listeners[i]!.upTo(name), [name]);

  const denied = { code: 'UNAUTHORIZED', outcome: 'not_applied' };
  await t.rejects(reader.topic('chat', DIRECT).publish(1), denied);
  await t.rejects(shop.topic('news', DIRECT).publish(1), { ...denied, message: /"role":"topic"/ });
  await t.rejects(listen(shop, 'news'), denied);

  Object.assign(shared.file.users['reader']!, { only: [{ role: 'read-only', name: 'topic:news' }] });
  await shared.reload();
  await shop.topic('chat', DIRECT).publish('secret');
  await until('the subscription to end', () => listeners[0]!.signal.aborted);
  t.match(listeners[0]!.signal.reason, denied);
  t.strictSame(await listeners[0]!.upTo(undefined), []);
  for (const listener of listeners) await listener.close();
});

t.test('a node in a worker thread delivers direct messages', async (t) => {
  const [port] = await freePorts(1);
  await using node = await RaftNode.start({
    id: 1,
    cluster: [`127.0.0.1:${port}`],
    dataDir: testDir(t),
    thread: true,
  });
  await node.ready();
  const client = Client.local(node, { namespace: 'shop' });
  await using listener = await listen(client, 'chat');
  const { commitIndex } = await client.status();
  for (const i of range(50)) await client.topic('chat', DIRECT).publish(i);
  t.strictSame(await listener.upTo(49), range(50));
  t.equal((await client.status()).commitIndex, commitIndex);
});
