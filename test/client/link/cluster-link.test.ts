// @shares-process
import t, { type Test } from '../../support/tap.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import {
  encodeError,
  encodeLeader,
  encodeWelcome,
  type LeaderHint,
  type MemberAddress,
} from '../../../protocol/client/client-codec.ts';
import { Client } from '../../../lib/client.ts';
import type { Channel, ChannelEvents } from '../../../lib/client/link/channel.ts';
import { ClusterLink, type LinkEvents } from '../../../lib/client/link/cluster-link.ts';
import { type ClientOptions, clientSettings } from '../../../lib/client/options.ts';
import { ManualRuntime, settle } from '../../node/support/snapshot-rig.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

/** A connection of which the test is the other end. */
class FakeChannel implements Channel {
  readonly address: string;
  readonly bufferedBytes = 0;
  isClosed = false;
  inHandshake = false;
  lookingUp: boolean;
  ip: string | undefined;
  ipCount = 0;
  readonly silentIps: readonly string[];
  #events!: ChannelEvents;

  constructor(address: string, silentIps: readonly string[] = []) {
    this.silentIps = silentIps;
    this.lookingUp = address.startsWith('service');
    this.address = address;
  }

  open(events: ChannelEvents): void {
    this.#events = events;
  }

  /** Ends the look-up of a host name with `ipCount` addresses, and connects to one of them. */
  reach(ip: string, ipCount: number): void {
    Object.assign(this, { lookingUp: false, ip, ipCount });
  }

  write(): void {}
  flush(): void {}

  close(): void {
    this.isClosed = true;
  }

  welcome(nodeId: number, leader: LeaderHint | null, clusterId = 'one', members?: MemberAddress[]): void {
    const out = new ByteWriter();
    encodeWelcome(out, {
      version: 1,
      clusterId,
      nodeId,
      leader,
      maxFrameBytes: 1 << 20,
      maxWindow: 100,
      ordered: true,
      release: '0.14.0',
      members,
    });
    this.#events.onData(out.take());
  }

  tellLeader(leader: LeaderHint | null, members?: MemberAddress[]): void {
    const out = new ByteWriter();
    encodeLeader(out, leader, undefined, members);
    this.#events.onData(out.take());
  }

  refuseLogin(): void {
    const out = new ByteWriter();
    encodeError(out, 'UNAUTHENTICATED', 'the token is not valid');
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
  return setUpWith(t, { addresses });
}

function setUpWith(t: Test, options: ClientOptions): Setup {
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
  const open = (address: string, _tls: unknown, silentIps?: readonly string[]): Channel => {
    const channel = new FakeChannel(address, silentIps);
    dials.push(channel);
    return channel;
  };
  const link = new ClusterLink(clientSettings(options), open, runtime, events);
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
  t.equal(await client.stack('left behind').push(1, { timeoutMs: 60_000 }), 1);
  t.equal(client.clusterId, 'living');
});

/** Returns members with the IDs 1, 2, … */
const membersAt = (...addresses: string[]): MemberAddress[] =>
  addresses.map((address, i) => ({ id: i + 1, address }));
const LEADER = { id: 1, address: 'a:1' };

/** Advances the clock in small steps, because a longer step would count as a blocked thread. */
async function pass({ runtime, link }: Setup, ms: number): Promise<void> {
  for (let passed = 0; passed < ms; passed += 10) {
    runtime.advance(10);
    link.watch(runtime.now());
    await new Promise((resolve) => setImmediate(resolve));
  }
}

/** Returns a client that was given only the address of the leader, and has been connected for a while. */
function withSpares(t: Test, options: Partial<ClientOptions> = {}): Setup {
  const setup = setUpWith(t, { addresses: ['a:1'], ...options });
  setup.dials[0]!.welcome(1, LEADER, 'one', membersAt('a:1', 'b:1', 'c:1'));
  setup.runtime.advance(1000);
  return setup;
}

const dialled = ({ dials }: Setup): string[] => [...new Set(dials.map(({ address }) => address))].sort();

t.test('other members are dialled only after the known address has refused a new connection', async (t) => {
  const setup = withSpares(t);
  const { link, dials } = setup;
  dials[0]!.fail();
  await pass(setup, 400);
  t.strictSame(dialled(setup), ['a:1'], 'a lost connection and a slow handshake are no failure');
  t.notMatch(link.book.describe(), /b:1/);
  dials[1]!.fail();
  await pass(setup, 30);
  t.strictSame(dialled(setup), ['a:1', 'b:1', 'c:1']);
  dials.find(({ address }) => address === 'b:1')!.welcome(2, null);
  t.equal(link.active?.address, 'b:1');
});

t.test('other members are dialled if the known address is silent on a new connection too', async (t) => {
  const setup = withSpares(t);
  setup.link.active!.proven = true;
  setup.link.book.worked('a:1');
  setup.link.active!.ping();
  setup.link.active!.quietSince = setup.runtime.now();
  await pass(setup, 950);
  t.strictSame(
    setup.dials.map(({ address }) => address),
    ['a:1', 'a:1'],
  );
  await pass(setup, 150);
  t.strictSame(dialled(setup), ['a:1', 'b:1', 'c:1']);
});

t.test(
  'no spare name is looked up while another look-up is pending, but spare IP addresses are dialled',
  async (t) => {
    const setup = setUp(t, 'a:1');
    const { dials } = setup;
    const lookUps = (): FakeChannel[] => dials.filter(({ address }) => address.startsWith('service'));
    dials[0]!.welcome(1, LEADER, 'one', membersAt('a:1', 'service-2:1', 'service-3:1', '10.0.0.4:1'));
    setup.runtime.advance(1000);
    dials[0]!.fail();
    dials.at(-1)!.fail();
    await pass(setup, 300);
    t.equal(lookUps().length, 1);
    t.ok(dialled(setup).includes('10.0.0.4:1'));

    const reconnected = dials.findLast(({ address }) => address === 'a:1')!;
    reconnected.welcome(1, LEADER);
    t.ok(lookUps()[0]!.isClosed);
    reconnected.fail();
    await pass(setup, 1500);
    t.equal(lookUps().length, 1, 'a look-up continues after its dial was given up');
    lookUps()[0]!.lookingUp = false;
    await pass(setup, 100);
    t.equal(lookUps().length, 2);
  },
);

t.test('primary names that do not resolve leave a spare name its turn', async (t) => {
  const primaries = ['service-a:1', 'service-b:1', 'service-c:1'];
  const setup = setUp(t, ...primaries);
  const { dials, runtime } = setup;
  dials[0]!.reach('10.0.0.1', 1);
  dials[0]!.welcome(1, LEADER, 'one', membersAt(dials[0]!.address, 'service-new:1'));
  runtime.advance(1000);
  dials[0]!.fail();
  // Each look-up fails after 700 ms, which is longer than the pause between two dials.
  const sinceMs = new Map<FakeChannel, number>();
  for (let ms = 0; ms < 3000; ms += 10) {
    for (const dial of dials.filter(({ lookingUp }) => lookingUp)) {
      if (!sinceMs.has(dial)) sinceMs.set(dial, ms);
      if (ms < sinceMs.get(dial)! + 700) continue;
      dial.lookingUp = false;
      if (!dial.isClosed) dial.fail();
    }
    await pass(setup, 10);
  }
  t.ok(dialled(setup).includes('service-new:1'));
});

const [ONE, TWO, THREE, FOUR] = ['service-1:1', 'service-2:1', 'service-3:1', 'service-4:1'];
/**
 * The program has the addresses in `given`, and loses the leader, whose name is `ONE`. Only the addresses in `works` lead
 * to a node afterwards, from `fromMs` on. The names in `slow` take 10 s to fail.
 */
const FAILOVERS = {
  "the program's name is dead": { given: [ONE], slow: [ONE], works: [TWO, THREE, FOUR] },
  "the program's name is dead, and only one member is left": { given: [ONE], slow: [ONE], works: [FOUR] },
  "one of the program's names is dead, and one refuses": { given: [ONE, TWO], slow: [ONE], works: [FOUR] },
  // Announced names share one thread, because all of them may be dead, and the program looks up other names too.
  "the program has an IP address, and the leader's name is dead": {
    given: ['10.0.0.1:1'],
    slow: [ONE],
    works: [FOUR],
    withinMs: 12_000,
  },
  'the program has an IP address, and a spare name is dead': {
    given: ['10.0.0.1:1'],
    slow: [TWO],
    works: [FOUR],
    withinMs: 12_000,
  },
  'a port forward returns, and no announced name resolves': {
    given: ['service-forward:1'],
    slow: [ONE, TWO, THREE, FOUR],
    works: ['service-forward:1'],
    fromMs: 3000,
  },
  'a port forward returns, and no spare name resolves': {
    given: ['service-forward:1'],
    slow: [TWO, THREE, FOUR],
    works: ['service-forward:1'],
    fromMs: 3000,
  },
  'a port forward at an IP address returns': {
    given: ['127.0.0.1:1'],
    slow: [ONE, TWO, THREE, FOUR],
    works: ['127.0.0.1:1'],
    fromMs: 3000,
  },
  // The dead names occupy both threads, so the spare name can only have its turn after them.
  "all of the program's names are dead": {
    given: [ONE, TWO, THREE],
    slow: [ONE, TWO, THREE],
    works: [FOUR],
    withinMs: 12_000,
  },
};

for (const [name, row] of Object.entries(FAILOVERS))
  for (const event of ['closes', 'falls silent'])
    t.test(`failover with slow look-ups: ${name}; the connection ${event}`, async (t) => {
      const {
        given,
        slow,
        works,
        fromMs = 0,
        withinMs = 2500,
      } = { fromMs: undefined, withinMs: undefined, ...row };
      const setup = setUp(t, ...given);
      const { link, dials, runtime } = setup;
      const first = dials[0]!;
      const members = membersAt(ONE, TWO, THREE, FOUR);
      first.reach('10.0.0.1', 1);
      first.welcome(1, { id: 1, address: given.includes(ONE) ? first.address : ONE }, 'one', members);
      link.active!.proven = true;
      link.book.worked(first.address);
      runtime.advance(1000);
      if (event === 'closes') first.fail();
      else {
        link.active!.ping();
        link.active!.quietSince = runtime.now();
      }
      // Node.js runs two look-ups at a time, in the order of the calls, and also completes those of closed channels.
      const endsAtMs = new Map<FakeChannel, number>();
      const ended = new Set([first]);
      let ms = 0;
      let mostAnnounced = 0;
      for (
        ;
        ms < 30_000 &&
        !works.includes(
          link.active?.stalled === false && link.active.channel !== first ? link.active.address : '',
        );
        ms += 10
      ) {
        const announced = dials.filter(
          ({ lookingUp, address }) => lookingUp && slow.includes(address) && !given.includes(address),
        );
        mostAnnounced = Math.max(mostAnnounced, announced.length);
        for (const dial of dials.filter(({ lookingUp }) => lookingUp).slice(0, 2)) {
          if (!endsAtMs.has(dial)) endsAtMs.set(dial, ms + (slow.includes(dial.address) ? 10_000 : 0));
          if (ms < endsAtMs.get(dial)!) continue;
          if (slow.includes(dial.address)) dial.lookingUp = false;
          else dial.reach('10.0.0.2', 1);
        }
        for (const dial of dials.filter((each) => !each.lookingUp && !ended.has(each))) {
          ended.add(dial);
          if (dial.isClosed) continue;
          if (works.includes(dial.address) && ms >= fromMs) dial.welcome(4, { id: 4, address: dial.address });
          else dial.fail();
        }
        await pass(setup, 10);
      }
      t.ok(ms <= fromMs + withinMs, `connected after ${ms} ms of virtual time`);
      t.ok(mostAnnounced <= 1, 'dead announced names leave a thread to the program');
    });

t.test('with preferLeader: false, other members are never dialled', async (t) => {
  const setup = withSpares(t, { preferLeader: false });
  setup.dials[0]!.fail();
  setup.dials[1]!.fail();
  await pass(setup, 3000);
  t.strictSame(dialled(setup), ['a:1']);
});

t.test('spare addresses follow the members, and a node that knows less removes none', async (t) => {
  const { link, dials } = withSpares(t);
  const after = (leader: LeaderHint | null, members?: MemberAddress[]): string[] => {
    dials[0]!.tellLeader(leader, members);
    return link.book.spares().sort();
  };
  t.strictSame(
    after(LEADER, membersAt('a:1', 'b:2', 'c:1', 'd:1')),
    ['b:2', 'c:1', 'd:1'],
    'moved and added',
  );
  t.strictSame(after(LEADER, membersAt('a:1', '', 'no address')), ['b:2', 'c:1'], 'unknown and removed');
  t.strictSame(after(null, membersAt('a:1')), ['b:2', 'c:1'], 'a node without a leader');
  t.strictSame(after(LEADER), ['b:2', 'c:1'], 'a node of an earlier version');
  t.equal(after(LEADER, membersAt(...Array.from({ length: 500 }, (_, i) => `x:${i + 1}`))).length, 64);
  t.equal(dials.length, 1);
});

t.test('unreachable members do not hide that the known address refuses the login', async (t) => {
  const { link, dials } = withSpares(t);
  dials[0]!.fail();
  dials[1]!.refuseLogin();
  dials[2]!.fail();
  t.equal(link.book.refusal, 'UNAUTHENTICATED');
});

t.test(
  'a silent host name is dialled again at each further IP address, and the first dial may still win',
  async (t) => {
    const setup = setUp(t, 'service:1');
    const { link, dials } = setup;
    dials[0]!.reach('10.0.0.1', 2);
    await pass(setup, 1100);
    t.strictSame(
      dials.map(({ silentIps }) => silentIps),
      [[], ['10.0.0.1']],
    );
    dials[1]!.reach('10.0.0.2', 2);
    await pass(setup, 700);
    dials[0]!.welcome(1, null);
    t.equal(link.active?.channel, dials[0]);
    t.strictSame(
      dials.map(({ isClosed }) => isClosed),
      [false, true],
    );
  },
);

t.test('a host name with one IP address is dialled once at a time', async (t) => {
  const setup = setUp(t, 'service:1');
  setup.dials[0]!.reach('10.0.0.1', 1);
  await pass(setup, 1900);
  t.equal(setup.dials.length, 1);
});

t.test('the IP address of a stalled connection is tried last', async (t) => {
  const setup = setUp(t, 'service:1');
  setup.dials[0]!.reach('10.0.0.1', 3);
  setup.dials[0]!.welcome(1, { id: 1, address: '10.0.0.1:1' });
  setup.link.active!.ping();
  await pass(setup, 600);
  t.strictSame(
    setup.dials
      .slice(1)
      .filter(({ address }) => address === 'service:1')
      .map(({ silentIps }) => silentIps),
    [['10.0.0.1']],
    "the name does not wait for a dial to the frozen leader's own address",
  );
});
