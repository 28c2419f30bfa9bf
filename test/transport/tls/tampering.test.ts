// @shares-process
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import t from '../../support/tap.ts';
import { Lane, spokenVersions } from '../../../protocol/constants.ts';
import {
  decodeHello,
  decodePeerWelcome,
  encodeHello,
  encodePeerWelcome,
  HELLO_OFFSET,
  PeerFeature,
} from '../../../protocol/peer/peer-handshake.ts';
import { HandshakeBuffer, TLS_HANDSHAKE } from '../../../lib/transport/handshake.ts';
import type { Ending } from '../../support/ending.ts';
import { TestAuthority } from '../support/peer-certificates.ts';
import { bothUp, frame, type Node, start } from '../support/transport-pair.ts';

const authority = new TestAuthority();

/** Between two nodes: ends encrypted connections, or hides from each node that the other can encrypt. */
class Tamperer {
  port = 0;
  /** Numbers of connections that began with TLS, and without. */
  readonly seen = { encrypted: 0, plain: 0 };
  readonly #cutsTls: boolean;

  private constructor(cutsTls: boolean) {
    this.#cutsTls = cutsTls;
  }

  static async open(t: Ending, target: () => number, cutsTls: boolean): Promise<Tamperer> {
    const tamperer = new Tamperer(cutsTls);
    const sockets = new Set<Socket>();
    const server = createServer((from) => {
      const to = connect(target(), '127.0.0.1');
      for (const [one, other] of [
        [from, to],
        [to, from],
      ] as const) {
        sockets.add(one);
        one.on('error', () => {});
        one.on('close', () => {
          sockets.delete(one);
          other.destroy();
        });
      }
      tamperer.#join(from, to);
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.teardown(() => {
      server.close();
      for (const socket of sockets) socket.destroy();
    });
    tamperer.port = (server.address() as AddressInfo).port;
    return tamperer;
  }

  #join(from: Socket, to: Socket): void {
    from.once('data', (first: Buffer) => {
      const isEncrypted = first[0] === TLS_HANDSHAKE;
      this.seen[isEncrypted ? 'encrypted' : 'plain']++;
      if (isEncrypted && this.#cutsTls) {
        from.resetAndDestroy();
        return;
      }
      if (isEncrypted || this.#cutsTls) {
        to.write(first);
        from.on('data', (bytes) => to.write(bytes));
        to.on('data', (bytes) => from.write(bytes));
        return;
      }
      rewriteFirst(from, to, HELLO_OFFSET, first, (bytes) => {
        const hello = decodeHello(bytes, HELLO_OFFSET, bytes.length);
        return encodeHello({ ...hello, features: withoutTls(hello.features) }, spokenVersions);
      });
      rewriteFirst(to, from, 0, Buffer.alloc(0), (bytes) => {
        const welcome = decodePeerWelcome(bytes, 0, bytes.length);
        return encodePeerWelcome({ ...welcome, features: withoutTls(welcome.features) });
      });
    });
  }
}

function withoutTls(features: readonly string[]): string[] {
  return features.filter((feature) => feature !== PeerFeature.tls);
}

/** Passes bytes on, with the first frame changed. */
function rewriteFirst(
  from: Socket,
  to: Socket,
  offset: number,
  first: Buffer,
  change: (bytes: Uint8Array) => Uint8Array,
): void {
  const handshake = new HandshakeBuffer(offset);
  let isDone = false;
  const onData = (bytes: Buffer): void => {
    if (isDone) {
      to.write(bytes);
      return;
    }
    handshake.append(bytes);
    isDone = handshake.isWhole();
    if (isDone) to.write(change(handshake.bytes));
  };
  onData(first);
  from.on('data', onData);
}

/** Two nodes that reach each other only by way of a tamperer. */
async function apart(
  t: Ending,
  mode: 'allow' | 'require',
  cutsTls: boolean,
): Promise<{ nodes: [Node, Node]; tamperers: Tamperer[] }> {
  const limits = { maxRedialMs: 20, encryptAgainMs: 20 };
  const nodes: [Node, Node] = [
    await start(t, 1, { limits, tls: authority.options(authority.node(1), mode) }),
    await start(t, 2, { limits, tls: authority.options(authority.node(2), mode) }),
  ];
  const tamperers: Tamperer[] = [];
  for (const { transport } of nodes) tamperers.push(await Tamperer.open(t, () => transport.port, cutsTls));
  const members = tamperers.map(({ port }, i) => ({ id: i + 1, peerAddress: `127.0.0.1:${port}` }));
  for (const { transport } of nodes) transport.setPeers(members);
  return { nodes, tamperers };
}

for (const cutsTls of [true, false]) {
  const what = cutsTls ? 'ends encrypted connections' : 'hides that nodes can encrypt';
  t.test(`while TLS is not required, an attacker who ${what} is noticed`, async (t) => {
    const { nodes } = await apart(t, 'allow', cutsTls);
    await bothUp(nodes);
    const [one, two] = nodes;
    t.ok(one.transport.isPlain?.(2) && two.transport.isPlain?.(1), 'explain shows PEER_PLAIN');
  });
}

t.test('if TLS is required, an attacker who ends encrypted connections gets no data', async (t) => {
  const { nodes, tamperers } = await apart(t, 'require', true);
  let wasSent = false;
  while (tamperers.some(({ seen }) => seen.encrypted < 10)) {
    wasSent ||= nodes[0].transport.send(2, Lane.data, [frame('secret')]);
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
  t.notOk(wasSent);
  t.strictSame(
    tamperers.map(({ seen }) => seen.plain),
    [0, 0],
    'no node ever speaks without TLS',
  );
  t.strictSame(
    nodes.flatMap(({ events }) => events.of('up')),
    [],
  );
});

t.test('if TLS is required, an attacker who changes features has no effect', async (t) => {
  const { nodes, tamperers } = await apart(t, 'require', false);
  await bothUp(nodes);
  t.ok(tamperers.every(({ seen }) => seen.plain === 0 && seen.encrypted > 0));
  t.notOk(nodes[0].transport.isPlain?.(2) === true || nodes[1].transport.isPlain?.(1) === true);
});
