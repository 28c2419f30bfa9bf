// @shares-process
// Nodes that lose each other find back over TLS with the same dials as without: none more, and none later.
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import t from '../../support/tap.ts';
import { Lane } from '../../../protocol/constants.ts';
import { reset } from '../../../lib/transport/sockets.ts';
import { TlsAcceptor } from '../../../lib/transport/tls/tls-acceptor.ts';
import type { Ending } from '../../support/ending.ts';
import { TestAuthority } from '../support/peer-certificates.ts';
import { bothUp, frame, type Node, type Overrides, start } from '../support/transport-pair.ts';

const authority = new TestAuthority();
const LANES = [Lane.control, Lane.data] as const;

/** The way to a node: counts connections, and can lose all that those carry, as a network that drops packets does. */
class Way {
  dials = 0;
  port = 0;
  readonly #sockets = new Set<Socket>();

  static async open(t: Ending, target: () => number): Promise<Way> {
    const way = new Way();
    const server = createServer((from) => {
      way.dials++;
      const to = connect(target(), '127.0.0.1');
      for (const [one, other] of [
        [from, to],
        [to, from],
      ] as const) {
        way.#sockets.add(one);
        one.on('error', () => {});
        one.on('close', () => {
          way.#sockets.delete(one);
          other.destroy();
        });
        one.pipe(other);
      }
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    way.port = (server.address() as AddressInfo).port;
    t.teardown(() => {
      server.close();
      way.reset();
    });
    return way;
  }

  /** What is connected now stays open and carries nothing any more. */
  drop(): void {
    for (const socket of this.#sockets) socket.unpipe().pause();
  }

  reset(): void {
    for (const socket of this.#sockets) reset(socket);
  }
}

const upCount = (node: Node): number => node.events.of('up').length;

/** So long that a busy machine makes no difference, and that shorter timers can only be pauses before a dial. */
const LONG_MS = 100_000;
const limits = { dialTimeoutMs: LONG_MS, acceptTimeoutMs: LONG_MS, minRenewedAgeMs: LONG_MS };

/** Returns how many connections node 1 made to find node 2, for each way to lose it, and how often it paused before. */
async function dialsOf(t: Ending, tlsOf: (id: number) => Overrides): Promise<Record<string, number>> {
  let [port, pauses] = [0, 0];
  const way = await Way.open(t, () => port);
  const setTimer = (delayMs: number, callback: () => void): (() => void) => {
    if (delayMs < LONG_MS) pauses++;
    const timer = setTimeout(callback, delayMs);
    return () => clearTimeout(timer);
  };
  const one = await start(t, 1, { ...tlsOf(1), limits, setTimer });
  let two = await start(t, 2, { ...tlsOf(2), limits });
  port = two.transport.port;
  const members = [one.member, { id: 2, peerAddress: `127.0.0.1:${way.port}` }];
  one.transport.setPeers(members);
  two.transport.setPeers(members);
  await one.events.until(() => upCount(one) === LANES.length);
  const found: Record<string, number> = { 'at first': way.dials };

  /** Loses the connections, and waits until both lanes work again. */
  const lose = async (how: string, deed: () => void | Promise<void>): Promise<void> => {
    const [dials, ups] = [way.dials, upCount(one)];
    await deed();
    await one.events.until(() => upCount(one) >= ups + LANES.length);
    for (const lane of LANES) one.transport.send(2, lane, [frame(how)]);
    one.transport.flush();
    await two.events.until(() => two.events.of('frame').filter(({ detail }) => detail === how).length === 2);
    found[how] = way.dials - dials;
  };
  await lose('packets are dropped', () => {
    way.drop();
    // This is what a node does when a peer owes it answers.
    for (const lane of LANES) one.transport.renew(2, lane);
  });
  await lose('a reset', () => way.reset());
  await lose('another process', async () => {
    const next = await start(t, 2, { ...tlsOf(2), limits });
    next.transport.setPeers(members);
    const before = two;
    two = next;
    port = next.transport.port;
    await before.transport.close();
  });
  return { ...found, pauses };
}

t.test('reconnecting over TLS takes as many dials as without', async (t) => {
  const plain = await dialsOf(t, () => ({}));
  t.strictSame(plain, {
    'at first': 2,
    'packets are dropped': 2,
    'a reset': 2,
    'another process': 2,
    pauses: 0,
  });
  const encrypted = await dialsOf(t, (id) => ({ tls: authority.options(authority.node(id)) }));
  t.strictSame(encrypted, plain);
});

/** Counts the TLS handshakes that the nodes of this process answer from now on. */
function countHandshakes(t: Ending): () => number {
  const { accept } = TlsAcceptor.prototype;
  t.teardown(() => {
    TlsAcceptor.prototype.accept = accept;
  });
  let handshakes = 0;
  TlsAcceptor.prototype.accept = function (...args) {
    handshakes++;
    accept.apply(this, args);
  };
  return () => handshakes;
}

/** Two nodes, the second of which makes new connections as soon as the first does, on the way that is returned. */
async function wayBack(
  t: Ending,
  options: Overrides = {},
): Promise<{ one: Node; two: Node; way: Way; lead: (to: Node) => void }> {
  const [one, two] = await Promise.all(
    [1, 2].map((id) => {
      const tls = authority.options(authority.node(id));
      const minRenewedAgeMs = id === 1 ? LONG_MS : 0;
      return start(t, id, { tls, limits: { ...limits, minRenewedAgeMs }, ...options });
    }),
  );
  let end = one!;
  const way = await Way.open(t, () => end.transport.port);
  one!.transport.setPeers([two!.member]);
  two!.transport.setPeers([{ id: 1, peerAddress: `127.0.0.1:${way.port}` }]);
  await bothUp([one!, two!]);
  return { one: one!, two: two!, way, lead: (to) => void (end = to) };
}

t.test('after a stall, a node answers before it has new connections, and loses nothing', async (t) => {
  // Old connections have as much time to deliver everything as they need.
  const { one, two } = await wayBack(t, { setTimer: () => () => {} });
  const handshakes = countHandshakes(t);
  const sent: string[] = [];
  const answer = (): void => {
    for (const lane of LANES) {
      const text = `${lane} ${sent.length}`;
      sent.push(text);
      t.ok(two.transport.send(1, lane, [frame(text)]));
    }
    two.transport.flush();
  };
  Object.assign(two.events, { onRedialled: answer });
  for (const lane of LANES) one.transport.renew(2, lane);
  while (handshakes() < 2 * LANES.length) {
    await new Promise(setImmediate);
    if (sent.length > 0) answer();
  }
  for (let i = 0; i < 50; i++) answer();
  const got = (): string[] => one.events.of('frame').map(({ detail }) => detail!);
  await one.events.until(() => got().length === sent.length);
  for (const lane of LANES) {
    const ofLane = (texts: string[]): string[] => texts.filter((text) => text.startsWith(`${lane} `));
    t.strictSame(ofLane(got()), ofLane(sent));
  }
  t.strictSame(two.events.of('down'), []);
  t.equal(handshakes(), 2 * LANES.length, 'one for each lane and direction');
});

t.test('dead connections are replaced', async (t) => {
  const { one, two, way } = await wayBack(t);
  const handshakes = countHandshakes(t);
  way.drop();
  for (const lane of LANES) one.transport.renew(2, lane);
  await two.events.until(() => upCount(two) === 2 * LANES.length);
  for (const lane of LANES) two.transport.send(1, lane, [frame('found')]);
  two.transport.flush();
  await one.events.until(() => one.events.of('frame').length === LANES.length);
  t.equal(two.events.of('down').length, LANES.length);
  t.equal(handshakes(), 2 * LANES.length);
});

t.test('an old connection is closed if the new one leads to another node', async (t) => {
  const { one, two, lead } = await wayBack(t);
  lead(await start(t, 3, { tls: authority.options(authority.node(3)), limits }));
  one.transport.renew(2, Lane.data);
  await two.events.until(() => two.events.of('down').length > 0 && two.events.of('rejected').length > 0);
  t.match(two.events.of('down'), [{ peer: 1, lane: Lane.data }]);
  t.match(two.events.of('rejected'), [{ peer: 1, detail: /^BAD_CERTIFICATE / }]);
});

t.test(
  'after a stall, a node does no handshakes for connections that were abandoned meanwhile',
  async (t) => {
    const handshakes = countHandshakes(t);
    const { transport } = await start(t, 2, { tls: authority.options(authority.node(2)), limits });
    const left = Array.from({ length: 10 }, async () => {
      const socket = connect(transport.port, '127.0.0.1').resume();
      await once(socket, 'connect');
      // The first byte of a TLS handshake, and the end right behind it.
      socket.end(Buffer.of(0x16));
      await once(socket, 'close');
    });
    await Promise.all(left);
    t.equal(handshakes(), 0);
  },
);
