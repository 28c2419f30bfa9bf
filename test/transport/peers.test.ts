// @shares-process
import dns from 'node:dns';
import { once } from 'node:events';
import { connect, createServer, isIP, type AddressInfo, type Socket } from 'node:net';
import t from '../support/tap.ts';
import { askIntroduction } from '../../lib/transport/ask-introduction.ts';
import { Lane } from '../../protocol/constants.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { encodeHello, encodePeerWelcome } from '../../protocol/peer/peer-handshake.ts';
import { freePorts } from '../support/free-ports.ts';
import type { Ending } from '../support/ending.ts';
import { bothUp, conversation, frame, joined, Listener, start } from './support/transport-pair.ts';

t.test('the end of a peer is reported at once, and the peer is found when it returns', async (t) => {
  const [one, two] = await joined(t);
  const { port } = two.transport;
  await two.transport.close();
  await one.events.until(() => one.events.of('refused').length > 0);
  t.strictSame(one.events.of('refused'), [{ what: 'refused', peer: 2 }]);
  await one.events.until(() => one.events.of('down').length === 2);
  t.notOk(one.transport.send(2, Lane.data, [frame('lost')]), 'nothing is queued for a lane that is down');

  one.events.told.length = 0;
  const again = await start(t, 2, { port });
  again.transport.setPeers([one.member]);
  await bothUp([one, again]);
  t.ok(one.transport.send(2, Lane.data, [frame('found')]));
  one.transport.flush();
  await again.events.until(() => again.events.of('frame').length === 1);
  t.equal(one.events.of('refused').length, 0);
});

/** Every name stands for these addresses, and takes so long. */
function nameAll(t: Ending, delayMs: number, ...addresses: readonly string[]): void {
  const { lookup } = dns;
  t.teardown(() => Object.assign(dns, { lookup }));
  const all = addresses.map((address) => ({ address, family: isIP(address) }));
  Object.assign(dns, {
    lookup: (_: string, __: object, done: (error: null, found: typeof all) => void) => {
      setTimeout(() => done(null, all), delayMs);
    },
  });
}

t.test('resolving a name may take longer than the time limit for the peer’s answer', async (t) => {
  const limits = { dialTimeoutMs: 300 };
  const [one, two] = [await start(t, 1, { limits }), await start(t, 2, { limits })];
  nameAll(t, 2 * limits.dialTimeoutMs, '127.0.0.1');
  one.transport.setPeers([{ id: 2, peerAddress: `two.test:${two.transport.port}` }]);
  two.transport.setPeers([{ id: 1, peerAddress: `one.test:${one.transport.port}` }]);
  await bothUp([one, two]);
  t.strictSame(one.events.of('rejected'), []);
  // It answers, though it has nothing to say to that.
  const asking = askIntroduction(`two.test:${two.transport.port}`, { timeoutMs: limits.dialTimeoutMs });
  await t.rejects(asking, { code: 'PROTOCOL_ERROR' });
});

t.test('an unreachable address behind a name does not hide a refused connection', async (t) => {
  const [one, two] = [await start(t, 1), await start(t, 2)];
  nameAll(t, 0, 'ff02::1', '127.0.0.1');
  one.transport.setPeers([{ id: 2, peerAddress: `two.test:${two.transport.port}` }]);
  two.transport.setPeers([one.member]);
  await bothUp([one, two]);
  await two.transport.close();
  await one.events.until(() => one.events.of('refused').length > 0 || one.events.of('rejected').length > 0);
  t.strictSame(one.events.of('refused'), [{ what: 'refused', peer: 2 }]);
  t.strictSame(one.events.of('rejected'), []);
});

t.test('connections that end as soon as they are up are not redialled forever without a pause', async (t) => {
  const server = createServer((socket) => {
    const welcome = {
      clusterId: 'wood',
      from: 2,
      to: 1,
      incarnation: 'data-2',
      clientAddress: '',
      version: 1,
    };
    socket.on('error', () => {});
    socket.once('data', () =>
      socket.end(encodePeerWelcome({ ...welcome, maxFrameBytes: 1 << 20, features: [] })),
    );
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close());
  const limits = { minRedialMs: 5, maxRedialMs: 20 };
  let pauses = 0;
  const setTimer = (delayMs: number, callback: () => void) => {
    if (delayMs <= limits.maxRedialMs) pauses++;
    const handle = setTimeout(callback, delayMs);
    return () => {
      clearTimeout(handle);
    };
  };
  const { transport, events } = await start(t, 1, { limits, setTimer });
  transport.setPeers([{ id: 2, peerAddress: `127.0.0.1:${(server.address() as AddressInfo).port}` }]);
  await events.until(() => events.of('down').length >= 30);
  t.ok(pauses >= 30 - 2 * 4, `${pauses} pauses; on each lane the first few losses are followed by none`);
});

t.test('a peer that was never up is not reported as gone', async (t) => {
  const [port] = (await freePorts(1)) as [number];
  let dials = 0;
  const attempts = new Listener();
  const one = await start(t, 1, {
    setTimer: (delayMs, callback) => {
      // Dial timeouts are armed with every dial; redials run at once.
      if (delayMs === 2000) {
        if (++dials === 4) attempts.onRefused(0);
        return () => {};
      }
      const handle = setImmediate(callback);
      return () => clearImmediate(handle);
    },
  });
  one.transport.setPeers([{ id: 2, peerAddress: `127.0.0.1:${port}` }]);
  await attempts.until(() => attempts.told.length > 0);
  t.strictSame(one.events.told, []);
});

t.test('a node that is waiting to redial does so at once when the peer connects to it', async (t) => {
  // Redial timers never fire: only the nudge can bring node 1 to dial again.
  const frozen = new Set<() => void>();
  const one = await start(t, 1, {
    setTimer: (_delayMs, callback) => {
      frozen.add(callback);
      return () => frozen.delete(callback);
    },
  });
  const [port] = (await freePorts(1)) as [number];
  const probe = createServer().listen(port, '127.0.0.1');
  await once(probe, 'listening');
  const failed = new Listener();
  probe.on('connection', (socket) => {
    socket.destroy();
    failed.onRefused(0);
  });
  one.transport.setPeers([{ id: 2, peerAddress: `127.0.0.1:${port}` }]);
  await failed.until(() => failed.told.length === 2);
  probe.close();
  await once(probe, 'close');
  const two = await start(t, 2, { port });
  two.transport.setPeers([one.member]);
  await bothUp([one, two]);
  t.pass('both directions are up');
});

t.test('a wrong address is reported once, and a peer that has not started yet is not reported', async (t) => {
  const one = await start(t, 1);
  const [free] = await freePorts(1);
  one.transport.setPeers([
    { id: 2, peerAddress: 'no..name:1' },
    { id: 3, peerAddress: `127.0.0.1:${free}` },
  ]);
  await one.events.until(() => one.events.of('rejected').length >= 1);
  one.transport.setPeers([{ id: 4, peerAddress: 'no..name:2' }]);
  await one.events.until(() => one.events.of('rejected').length >= 2);
  t.match(one.events.of('rejected'), [
    { peer: 2, detail: /^UNREACHABLE node 2 cannot be reached at no..name:1: E\w+, / },
    { peer: 4, detail: /^UNREACHABLE node 4 / },
  ]);
});

t.test('both ends close a silent connection at the deadline', async (t) => {
  const one = await start(t, 1, {
    limits: { acceptTimeoutMs: 20, dialTimeoutMs: 20, minRedialMs: 1, maxUnidentified: 2 },
  });
  t.equal((await conversation(one.transport.port, Uint8Array.of(0xf6))).length, 0);
  t.match(one.events.of('rejected')[0]!.detail, /^TIMEOUT/);

  const mute = createServer().listen(0, '127.0.0.1');
  t.teardown(() => mute.close());
  await once(mute, 'listening');
  one.transport.setPeers([{ id: 2, peerAddress: `127.0.0.1:${(mute.address() as AddressInfo).port}` }]);
  const sockets: Socket[] = [];
  while (sockets.length < 4) {
    const [socket] = (await once(mute, 'connection')) as [Socket];
    socket.on('error', () => {});
    sockets.push(socket);
  }
  t.pass('it gives up a mute connection and dials again');
  for (const socket of sockets) socket.destroy();
});

t.test('renew() replaces a connection, and frames continue on the new one', async (t) => {
  const [one, two] = await joined(t);
  one.transport.send(2, Lane.data, [frame('not flushed, and gone with the connection')]);
  one.transport.renew(2, Lane.data);
  one.transport.renew(2, Lane.data);
  one.transport.renew(3, Lane.data);
  t.match(one.events.of('down'), [{ peer: 2, lane: Lane.data }], 'one that is being made is left alone');
  await one.events.until(() => one.events.of('up').filter((e) => e.lane === Lane.data).length === 2);
  one.transport.send(2, Lane.data, [frame('on the new one')]);
  one.transport.flush();
  await two.events.until(() => two.events.of('frame').length === 1);
  t.equal(two.events.of('frame')[0]!.detail, 'on the new one');
});

t.test('when a peer replaces its connection, the node replaces its own, unless that is young', async (t) => {
  for (const minRenewedAgeMs of [0, 600_000]) {
    const one = await start(t, 1);
    const two = await start(t, 2, { limits: { minRenewedAgeMs } });
    two.transport.setPeers([one.member]);
    one.transport.setPeers([two.member]);
    await bothUp([one, two]);
    const redialled: unknown[] = [];
    Object.assign(two.events, { onRedialled: (...news: unknown[]) => redialled.push(news) });
    // As node 1 does that has lost its patience, where the network takes the end of the old connection with it.
    const hello = encodeHello({
      clusterId: 'wood',
      from: 1,
      to: 2,
      incarnation: 'data-1',
      clientAddress: '127.0.0.1:1',
      maxFrameBytes: 1 << 20,
      features: [],
      lane: Lane.control,
    });
    const socket = connect(two.transport.port, '127.0.0.1');
    t.teardown(() => socket.destroy());
    socket.on('error', () => {});
    socket.write(hello);
    await once(socket, 'data');
    t.strictSame(redialled, [[1, Lane.control]], 'what was on its way may be lost in any case');
    const lost = two.events.of('down');
    if (minRenewedAgeMs > 0) t.strictSame(lost, []);
    else t.match(lost, [{ peer: 1, lane: Lane.control }]);
    two.transport.send(1, Lane.data, [frame('the other lane is the old one')]);
    two.transport.flush();
    await one.events.until(() => one.events.of('frame').length === 1);
  }
});

t.test('a listener that refuses a frame ends only that connection', async (t) => {
  const [one, two] = await joined(t);
  const onFrame = two.events.onFrame;
  let bad = 0;
  Object.assign(two.events, {
    onFrame: (...frame: Parameters<typeof onFrame>) => {
      if (bad++ === 0) throw new CordwoodError('PROTOCOL_ERROR', 'nonsense');
      onFrame(...frame);
    },
  });
  one.transport.send(2, Lane.data, [frame('bad')]);
  one.transport.send(2, Lane.data, [frame('never seen')]);
  one.transport.flush();
  await one.events.until(() => one.events.of('down').length === 1);
  t.match(one.events.of('down'), [{ peer: 2, lane: Lane.data }]);
  await one.events.until(() => one.events.of('up').filter((e) => e.lane === Lane.data).length === 2);
  one.transport.send(2, Lane.data, [frame('good')]);
  one.transport.flush();
  await two.events.until(() => two.events.of('frame').length === 1);
  t.strictSame(
    two.events.of('frame').map((e) => e.detail),
    ['good'],
  );
  t.match(two.events.of('rejected'), [{ peer: 1, detail: /nonsense/ }]);
  t.equal(one.events.of('refused').length, 0, 'a lost connection to a living process is no refusal');
});

t.test('members can be added, moved and removed', async (t) => {
  const [one, two] = await joined(t);
  const moved = await start(t, 2);
  moved.transport.setPeers([one.member]);
  one.events.told.length = 0;
  one.transport.setPeers([moved.member]);
  await one.events.until(() => one.events.of('up').length >= 2);
  one.transport.send(2, Lane.data, [frame('at the new address')]);
  one.transport.flush();
  await moved.events.until(() => moved.events.of('frame').length === 1);
  t.strictSame(one.events.of('refused'), []);
  one.transport.setPeers([{ id: 5, peerAddress: 'nowhere' }]);
  t.match(one.events.of('rejected'), [{ peer: 5, detail: /^BAD_ADDRESS/ }]);
  t.notOk(one.transport.send(2, Lane.data, [frame('gone')]));
  await moved.events.until(() => moved.events.of('down').length > 0);
  t.ok(two);
});
