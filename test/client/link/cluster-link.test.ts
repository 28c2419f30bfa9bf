// @shares-process
import t, { type Test } from '../../support/tap.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeLeader, encodeWelcome, type LeaderHint } from '../../../protocol/client/client-codec.ts';
import { Client } from '../../../lib/client/index.ts';
import type { Channel, ChannelEvents } from '../../../lib/client/link/channel.ts';
import { ClusterLink, type LinkEvents } from '../../../lib/client/link/cluster-link.ts';
import { clientSettings } from '../../../lib/client/options.ts';
import { ManualRuntime, settle } from '../../node/support/snapshot-rig.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

/** A connection of which the test is the other end. */
class FakeChannel implements Channel {
  readonly address: string;
  readonly bufferedBytes = 0;
  isClosed = false;
  inHandshake = false;
  #events!: ChannelEvents;

  constructor(address: string) {
    this.address = address;
  }

  open(events: ChannelEvents): void {
    this.#events = events;
  }

  write(): void {}
  flush(): void {}

  close(): void {
    this.isClosed = true;
  }

  welcome(nodeId: number, leader: LeaderHint | null, clusterId = 'one'): void {
    const out = new ByteWriter();
    encodeWelcome(out, { version: 1, clusterId, nodeId, leader, maxFrameBytes: 1 << 20, maxWindow: 100 });
    this.#events.onData(out.take());
  }

  tellLeader(leader: LeaderHint | null): void {
    const out = new ByteWriter();
    encodeLeader(out, leader);
    this.#events.onData(out.take());
  }

  fail(): void {
    this.#events.onClose(new Error('refused'));
  }
}

interface Setup {
  readonly link: ClusterLink;
  readonly runtime: ManualRuntime;
  /** All connections begun, the last one last. */
  readonly dials: FakeChannel[];
}

function setUp(t: Test, ...addresses: string[]): Setup {
  const runtime = new ManualRuntime();
  const dials: FakeChannel[] = [];
  const nothing = (): void => undefined;
  const events: LinkEvents = {
    onReady: nothing,
    onLost: nothing,
    onAbandoned: nothing,
    onTooLarge: nothing,
    onLeader: nothing,
    onLevels: nothing,
    onDrain: nothing,
    onRevoked: () => undefined,
    onUnreachable: nothing,
    onAnswer: nothing,
  };
  const open = (address: string): Channel => {
    const channel = new FakeChannel(address);
    dials.push(channel);
    return channel;
  };
  const link = new ClusterLink(clientSettings({ addresses }), open, runtime, events);
  t.teardown(() => {
    link.close();
  });
  link.pump();
  return { link, runtime, dials };
}

t.test('a silent address does not delay the others, and the first welcome wins', async (t) => {
  const { link, runtime, dials } = setUp(t, 'a:1', 'b:1');
  t.equal(dials.length, 1);
  runtime.advance(25);
  await settle();
  t.equal(dials.length, 2);
  const [silent, second] = dials as [FakeChannel, FakeChannel];
  second.welcome(2, { id: 2, address: second.address });
  t.equal(link.active?.address, second.address);
  t.ok(silent.isClosed);
});

t.test('the next address waits longer while a node has only to do its handshake', async (t) => {
  const { runtime, dials } = setUp(t, 'a:1', 'b:1');
  dials[0]!.inHandshake = true;
  for (const [ms, count] of [
    [900, 1],
    [100, 2],
  ] as const) {
    runtime.advance(ms);
    await settle();
    t.equal(dials.length, count);
  }
});

t.test('an address that refuses is followed by the next one at once', async (t) => {
  const { dials } = setUp(t, 'a:1', 'b:1');
  dials[0]!.fail();
  t.equal(dials.length, 2);
  t.not(dials[1]!.address, dials[0]!.address);
});

t.test('requests go to a follower until the leader has answered', async (t) => {
  const { link, dials } = setUp(t, 'a:1');
  dials[0]!.welcome(1, { id: 2, address: 'b:1' });
  t.equal(link.active?.address, 'a:1');
  t.equal(dials[1]?.address, 'b:1');
  dials[1]!.welcome(2, { id: 2, address: 'b:1' });
  t.equal(link.active?.address, 'b:1');
  t.ok(dials[0]!.isClosed, 'nothing waits there');
});

t.test('a node of another cluster is not used', async (t) => {
  const { link, dials } = setUp(t, 'a:1');
  dials[0]!.welcome(1, { id: 1, address: 'a:1' });
  dials[0]!.tellLeader({ id: 2, address: 'b:1' });
  dials[1]!.welcome(2, { id: 2, address: 'b:1' }, 'another');
  t.equal(link.active?.address, 'a:1');
  t.ok(dials[1]!.isClosed);
});

t.test('the status of a node that was left behind does not bind the client to its cluster', async (t) => {
  const old = await FakeCluster.start(1, 'old');
  const living = await FakeCluster.start(1, 'living');
  t.teardown(() => Promise.all([old.close(), living.close()]));
  old.setLeader(null);
  const port = living.node(1).port;
  await living.node(1).stop();
  await using client = await Client.connect({ addresses: [...old.addresses, `127.0.0.1:${port}`] });
  await client.status();
  t.equal(client.clusterId, 'old');
  await living.node(1).listen();
  t.equal(await client.push('left behind', 1, { timeoutMs: 60_000 }), 1);
  t.equal(client.clusterId, 'living');
});
