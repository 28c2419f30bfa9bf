// @shares-process
import t, { type Test } from '../../support/tap.ts';
import { Lane } from '../../../protocol/constants.ts';
import { testDir } from '../../support/test-dir.ts';
import { AUTHORITY, issueWithOpenssl, lacksOpenssl } from '../certificates/support/openssl.ts';
import { DAY_MS, TestAuthority } from '../support/peer-certificates.ts';
import { frame, joined, type Node } from '../support/transport-pair.ts';

/** Nodes also dial again when their peer does, unless their own connection is young: here only the test does. */
const limits = { maxRedialMs: 20, minRenewedAgeMs: 600_000 };

/** Sends in both directions over the connections that are there. */
async function talk(t: Test, nodes: readonly [Node, Node], text: string): Promise<void> {
  const [one, two] = nodes;
  for (const [from, to] of [nodes, [two, one]] as const) {
    t.ok(from.transport.send(to.id, Lane.data, [frame(text)]), `${text}: node ${from.id} is connected`);
    from.transport.flush();
    await to.events.until(() => to.events.of('frame').some(({ detail }) => detail === text));
  }
}

/** Makes both nodes connect again. */
function reconnect([one, two]: readonly [Node, Node], lane: Lane = Lane.data): void {
  for (const { events } of [one, two]) events.told.length = 0;
  one.transport.renew(2, lane);
  two.transport.renew(1, lane);
}

async function bothBack(nodes: readonly [Node, Node]): Promise<void> {
  for (const { events } of nodes) await events.until(() => events.of('up').length > 0);
}

t.test('the authority can be replaced step by step without ending a connection', async (t) => {
  const [old, next] = [new TestAuthority(), new TestAuthority()];
  const both = { ...old.pair, certificate: old.pair.certificate + next.pair.certificate };
  const certificates = [1, 2].map((id) => old.options(old.node(id)));
  const nodes = await joined(t, { limits, tls: certificates[0]! }, { limits, tls: certificates[1]! });
  const steps = [
    ['both authorities are trusted', both, old],
    ['the new one has issued the certificate', both, next],
    ['the old one is gone', next.pair, next],
  ] as const;
  for (const [step, trusted, issuer] of steps) {
    for (const id of [1, 2]) {
      certificates[id - 1]!.certificates.replace(trusted, issuer.node(id));
      const name = `${step} at node ${id}`;
      await talk(t, nodes, name);
      t.strictSame(
        nodes.flatMap(({ events }) => events.of('down')),
        [],
        `${name}: connections stay`,
      );
      reconnect(nodes);
      await bothBack(nodes);
      // A connection depends on the certificates of its own handshake, so none of the old authority may remain.
      reconnect(nodes, Lane.control);
      await bothBack(nodes);
      t.strictSame(
        nodes.flatMap(({ events }) => events.of('rejected')),
        [],
      );
      for (const { events } of nodes) events.told.length = 0;
    }
  }
});

t.test('the connections with a node of a retired authority end in both directions', async (t) => {
  const [old, next] = [new TestAuthority(), new TestAuthority()];
  const both = { ...old.pair, certificate: old.pair.certificate + next.pair.certificate };
  const [one, two] = [next.options(next.node(1)), old.options(old.node(2))];
  one.certificates.replace(both, next.node(1));
  two.certificates.replace(both, old.node(2));
  const nodes = await joined(t, { limits, tls: one }, { limits, tls: two });
  await talk(t, nodes, 'before');
  one.certificates.replace(next.pair, next.node(1));
  for (const { events } of nodes) await events.until(() => events.of('down').length === 2);
  const { events } = nodes[0];
  await events.until(() =>
    events.of('rejected').some(({ detail }) => /a CA that node 1 trusts/.test(detail!)),
  );
  t.notOk(nodes[1].transport.send(1, Lane.data, [frame('after')]));

  for (const node of nodes) node.events.told.length = 0;
  two.certificates.replace(next.pair, next.node(2));
  for (const node of nodes) await node.events.until(() => node.events.of('up').length === 2);
  await talk(t, nodes, 'renewed');
});

t.test(
  'a chain with an intermediate authority outlasts the removal of another',
  { skip: lacksOpenssl },
  async (t) => {
    const dir = testDir(t);
    const root = issueWithOpenssl(dir, 'root', null, AUTHORITY);
    const issuing = issueWithOpenssl(dir, 'issuing', root, AUTHORITY);
    const other = new TestAuthority();
    const both = { ...root, certificate: root.certificate + other.pair.certificate };
    const sides = [1, 2].map((id) => {
      const leaf = issueWithOpenssl(dir, 'node', issuing, [`subjectAltName=URI:cordwood://wood/node/${id}`]);
      const own = { ...leaf, certificate: leaf.certificate + issuing.certificate };
      const tls = other.options(own);
      tls.certificates.replace(both, own);
      return { own, tls };
    });
    const nodes = await joined(t, { limits, tls: sides[0]!.tls }, { limits, tls: sides[1]!.tls });
    for (const { own, tls } of sides) tls.certificates.replace(root, own);
    await talk(t, nodes, 'afterwards');
    t.strictSame(
      nodes.flatMap(({ events }) => events.of('down')),
      [],
    );
    reconnect(nodes);
    await bothBack(nodes);
  },
);

t.test('expired certificates end no connection, and new ones are used without a restart', async (t) => {
  const authority = new TestAuthority();
  const certificates = [1, 2].map((id) => authority.options(authority.node(id)));
  const nodes = await joined(t, { limits, tls: certificates[0]! }, { limits, tls: certificates[1]! });
  const replaceAll = (now: Date): void => {
    for (const id of [1, 2])
      certificates[id - 1]!.certificates.replace(authority.pair, authority.node(id, { now }));
  };
  replaceAll(new Date(Date.now() - 3 * DAY_MS));
  await talk(t, nodes, 'expired');
  reconnect(nodes);
  for (const { events } of nodes)
    await events.until(() => events.of('rejected').some(({ detail }) => /expired on/.test(detail!)));
  replaceAll(new Date());
  await bothBack(nodes);
  await talk(t, nodes, 'renewed');
});
