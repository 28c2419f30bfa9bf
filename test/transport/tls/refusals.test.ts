// @shares-process
import t, { type Test } from '../../support/tap.ts';
import type { PeerTlsOptions } from '../../../lib/transport/tls/peer-tls.ts';
import { conversation, type Node, pair, start } from '../support/transport-pair.ts';
import { DAY_MS, TestAuthority } from '../support/peer-certificates.ts';

const authority = new TestAuthority();
const good = authority.options(authority.node(1));

function detailsOf({ events }: Node): string {
  return events
    .of('rejected')
    .map(({ detail }) => detail)
    .join('\n');
}

/** Waits until both nodes have reported what `pattern` describes, and checks that they did not connect. */
async function bothTell(t: Test, nodes: readonly Node[], pattern: RegExp, isOneWay = false): Promise<void> {
  for (const node of nodes) await node.events.until(() => pattern.test(detailsOf(node)));
  t.strictSame(
    nodes.slice(isOneWay ? 1 : 0).flatMap(({ events }) => events.of('up')),
    [],
  );
}

const other = new TestAuthority('stone');
const past = new Date(Date.now() - 3 * DAY_MS);
const future = new Date(Date.now() + 2 * DAY_MS);
const refused: readonly (readonly [string, PeerTlsOptions, RegExp, isOneWay?: true])[] = [
  [
    "another node's certificate",
    authority.options(authority.node(3)),
    /node 2 presented the certificate of node 3: give each node its own certificate, for its current ID/,
  ],
  [
    'another cluster by the same authority',
    authority.options(authority.node(2, { cluster: 'stone' })),
    /for the cluster (stone|wood), .* for (wood|stone): give both nodes certificates for the same cluster/,
  ],
  [
    'another authority',
    other.options(other.node(2)),
    /does not come from a CA that node \d trusts .*: use certificates of one CA/,
  ],
  [
    "a client's certificate",
    authority.options(authority.user('ci')),
    /node( 2)? presented a client certificate \(ci\): give that node its own node certificate/,
  ],
  [
    'a certificate that is only for servers, as public authorities issue them',
    authority.options(authority.host('127.0.0.1', ['server'])),
    /may not be used for connections between nodes .*: use a private CA/,
    // It is valid for a server, so node 1 can dial node 2.
    true,
  ],
  [
    'an expired certificate',
    authority.options(authority.node(2, { now: past })),
    /expired on \d{4}-.*Z, and the clock of node 1 says \d{4}-.*Z: renew it/,
  ],
  [
    'a certificate that is not valid yet',
    authority.options(authority.node(2, { now: future })),
    /is valid only from \d{4}-.*Z, and the clock of node 1 says \d{4}-.*Z: correct the clocks/,
  ],
  [
    'a certificate for another address',
    authority.options(authority.host('192.0.2.7')),
    /is not valid for its address 127\.0\.0\.1 \(it covers 192\.0\.2\.7\): issue a certificate that includes the address/,
  ],
];

for (const [name, tls, pattern, isOneWay] of refused) {
  t.test(`${name} is refused, and both nodes report what to do`, async (t) => {
    await bothTell(t, await pair(t, { tls: good }, { tls }), pattern, isOneWay);
  });
}

t.test('a node does not assume who answers at the address of its peer', async (t) => {
  const nodes = await pair(t, { tls: good }, { tls: authority.options(authority.node(3)) });
  await bothTell(
    t,
    nodes,
    /the node at the address of node 2 presented .* if node 3 has replaced node 2, remove node 2/,
  );
});

t.test('a certificate of another kind is accepted if it is valid for the address of the node', async (t) => {
  const [one, two] = await pair(t, { tls: good }, { tls: authority.options(authority.host('127.0.0.1')) });
  await one.events.until(() => one.events.of('up').length === 2);
  await two.events.until(() => two.events.of('up').length === 2);
});

t.test('HTTP, the client protocol and text get a readable answer on every port', async (t) => {
  const plain = await start(t, 1);
  const secure = await start(t, 1, { tls: good });
  for (const { transport } of [plain, secure]) {
    const answer = async (first: string | Uint8Array): Promise<string> =>
      (await conversation(transport.port, first)).toString();
    t.match(await answer('GET / HTTP/1.1\r\n\r\n'), /^HTTP\/1.1 421 [^]*this is the port of cluster peers/);
    t.match(await answer('hello\r\n'), /^cordwood: this is the port of cluster peers/);
    t.match(
      await answer(Uint8Array.of(0xf5, 0x43, 0x57, 0x44, 1, 1, 0, 0)),
      /this is the port of cluster peers/,
    );
  }
  const hello = Uint8Array.of(0x16, 3, 1, 0, 5, 1, 0, 0, 1, 0);
  t.match((await conversation(plain.transport.port, hello)).toString(), /started without --certs/);
});
