// @shares-process
import t from '../../support/tap.ts';
import { Lane } from '../../../protocol/constants.ts';
import { bothUp, frame, Listener, type Node, pair, start } from '../support/transport-pair.ts';
import { DAY_MS, TestAuthority } from '../support/peer-certificates.ts';
import { OutgoingLane } from '../../../lib/transport/lane.ts';
import { LinkEncryption } from '../../../lib/transport/tls/link-encryption.ts';
import { PeerTls } from '../../../lib/transport/tls/peer-tls.ts';
import { transportContext } from '../../../lib/transport/transport-options.ts';

const authority = new TestAuthority();
/**
 * A node also dials a lane again when its peer does, unless its own connection is young. On a slow machine, connecting
 * takes so long that this would happen here.
 */
const limits = { encryptAgainMs: 20, minRenewedAgeMs: 600_000 };

function isPlain({ transport }: Node, peer: number): boolean {
  return transport.isPlain?.(peer) === true;
}

t.test('a renewed certificate encrypts plain connections without losing frames', async (t) => {
  const expired = authority.node(2, { now: new Date(Date.now() - 3 * DAY_MS) });
  const certificates = authority.options(expired, 'allow');
  const nodes = await pair(
    t,
    { limits, tls: authority.options(authority.node(1), 'allow') },
    { limits, tls: certificates },
  );
  await bothUp(nodes);
  const [one, two] = nodes;
  t.ok(isPlain(one, 2) && isPlain(two, 1), 'an expired certificate does not stop the cluster');

  const sent = new Map([
    [Lane.control, 0],
    [Lane.data, 0],
  ]);
  const sendAll = (): void => {
    for (const [lane, count] of sent) {
      if (!one.transport.send(2, lane, [frame(String(count))])) t.fail(`lane ${lane} did not take a frame`);
      sent.set(lane, count + 1);
    }
    one.transport.flush();
  };
  certificates.certificates.replace(authority.pair, authority.node(2));
  while (isPlain(one, 2) || isPlain(two, 1)) {
    sendAll();
    await new Promise((resolve) => setImmediate(resolve));
  }
  for (let i = 0; i < 10; i++) sendAll();
  const total = [...sent.values()].reduce((sum, count) => sum + count, 0);
  await two.events.until(() => two.events.of('frame').length === total);
  for (const [lane, count] of sent) {
    const got = two.events.of('frame').filter((event) => event.lane === lane);
    t.strictSame(
      got.map(({ detail }) => detail),
      Array.from({ length: count }, (_, i) => String(i)),
      `lane ${lane}: all frames, in order`,
    );
  }
  t.strictSame([...one.events.of('down'), ...two.events.of('down')], [], 'no lane was down meanwhile');
});

t.test('a peer that returns without TLS is reached without it, unless TLS is required', async (t) => {
  const own = authority.options(authority.node(1), 'allow');
  const nodes = await pair(t, { limits, tls: own }, { tls: authority.options(authority.node(2), 'allow') });
  await bothUp(nodes);
  const [one, two] = nodes;
  t.notOk(isPlain(one, 2));
  const { port } = two.transport;
  await two.transport.close();
  const again = await start(t, 2, { port, limits });
  again.transport.setPeers([one.member]);
  await again.events.until(() => again.events.of('up').length >= 2);
  await one.events.until(() => isPlain(one, 2));
  await one.events.until(() => one.transport.send(2, Lane.data, [frame('plain')]));
  one.transport.flush();
  await again.events.until(() => again.events.of('frame').length === 1);
});

t.test(
  'a change to TLS ends with the plain connection, also if the lane pauses before it dials again',
  async (t) => {
    const one = await start(t, 1);
    const two = await start(t, 2, { limits, tls: authority.options(authority.node(2), 'allow') });
    const dropConnections = (): void => {
      two.transport.setPeers([]);
      two.transport.setPeers([one.member]);
    };
    dropConnections();

    const events = new Listener();
    const tls = new PeerTls(authority.options(authority.node(1), 'allow'), 1, '127.0.0.1:1');
    const identity = { clusterId: 'wood', nodeId: 1, incarnation: 'data-1', clientAddress: '' };
    const address = { host: '127.0.0.1', port: two.transport.port };
    const ignore = (): void => undefined;
    // No timer fires, so the first pause of the lane never ends.
    const context = transportContext({
      identity,
      listen: address,
      events,
      tls,
      limits,
      setTimer: () => ignore,
    });
    const encryption = new LinkEncryption(tls, ignore);
    for (let failures = 0; failures < 3; failures++) encryption.failed();
    const { onUp: up, onDown: down } = events;
    const host = { up, down, portClosed: ignore, unreached: ignore, rejected: ignore, turnedAway: ignore };
    const lane = new OutgoingLane(context, host, { peer: 2, encryption }, Lane.data, address);
    t.teardown(() => lane.close(0));

    // After three connections that were lost early, the lane no longer dials at once.
    for (let connections = 1; connections <= 4; connections++) {
      await events.until(() => events.of('up').length === connections);
      if (connections < 4) dropConnections();
    }
    t.ok(lane.isPlain);
    const encrypted = new Promise((resolve) => lane.encrypt(resolve));
    dropConnections();
    t.equal(await encrypted, false);
    t.notOk(lane.isUp);
  },
);
