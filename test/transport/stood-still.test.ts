// @shares-process
// A node that stood still finds what its peers did meanwhile, and they find it again.
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import t from '../support/tap.ts';
import { Lane, spokenVersions } from '../../protocol/constants.ts';
import { encodeHello } from '../../protocol/peer/peer-handshake.ts';
import type { Ending } from '../support/ending.ts';
import { frame, start } from './support/transport-pair.ts';

/** How node 2 introduces itself to node 1. */
const hello = (lane: Lane): Uint8Array =>
  encodeHello(
    {
      ...{ clusterId: 'wood', from: 2, to: 1, incarnation: 'data-2', clientAddress: '127.0.0.1:2' },
      ...{ maxFrameBytes: 1 << 20, features: [], lane },
    },
    spokenVersions,
  );

/** So long that shorter timers can only be pauses before a dial. */
const LONG_MS = 100_000;

/** A port that stands for node 2. */
async function listen(t: Ending, onConnection: (socket: Socket) => void): Promise<number> {
  const server = createServer(onConnection);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close());
  return (server.address() as AddressInfo).port;
}

t.test('a received frame ends a pause before the next dial, but never two pauses in a row', async (t) => {
  let dials = 0;
  let whenDialled: () => void = () => {};
  const port = await listen(t, (socket) => {
    dials++;
    socket.destroy();
    whenDialled();
  });

  const pauses = new Set<() => void>();
  let whenPaused: () => void = () => {};
  const one = await start(t, 1, {
    limits: { dialTimeoutMs: LONG_MS, acceptTimeoutMs: LONG_MS },
    setTimer: (delayMs, callback) => {
      if (delayMs < LONG_MS) pauses.add(callback);
      whenPaused();
      return () => void pauses.delete(callback);
    },
  });
  const bothPause = async (): Promise<void> => {
    while (pauses.size < 2) await new Promise<void>((resolve) => (whenPaused = resolve));
  };
  /** Returns how many connections node 1 has made so far: this one comes after all of them. */
  const countDials = async (): Promise<number> => {
    const before = dials;
    const socket = connect(port, '127.0.0.1').resume();
    await once(socket, 'close');
    while (dials === before) await new Promise<void>((resolve) => (whenDialled = resolve));
    return --dials;
  };

  one.transport.setPeers([{ id: 2, peerAddress: `127.0.0.1:${port}` }]);
  await bothPause();
  const peer = connect(one.transport.port, '127.0.0.1').resume();
  t.teardown(() => peer.destroy());
  peer.write(hello(Lane.control));
  await once(peer, 'data');
  await bothPause();
  const known = await countDials();

  const say = async (text: string): Promise<void> => {
    peer.write(frame(text));
    await one.events.until(() => one.events.of('frame').some(({ detail }) => detail === text));
  };
  await say('I am back');
  await bothPause();
  t.equal(await countDials(), known + 2, 'both lanes are dialled at once');
  await say('again');
  t.equal(await countDials(), known + 2, 'this pause is not cut short');
  for (const end of [...pauses]) end();
  pauses.clear();
  await bothPause();
  t.equal(await countDials(), known + 4);
  await say('and again');
  await bothPause();
  t.equal(await countDials(), known + 6);
});

t.test('connections that were abandoned meanwhile are not answered', async (t) => {
  const redialled: number[] = [];
  const one = await start(t, 1);
  Object.assign(one.events, { onRedialled: (peer: number) => redialled.push(peer) });
  const port = await listen(t, (socket) => socket.destroy());
  one.transport.setPeers([{ id: 2, peerAddress: `127.0.0.1:${port}` }]);
  const giveUp = async (): Promise<number> => {
    const socket: Socket = connect(one.transport.port, '127.0.0.1').resume();
    await once(socket, 'connect');
    socket.end(hello(Lane.control));
    await once(socket, 'close');
    return socket.bytesRead;
  };
  t.strictSame(await Promise.all(Array.from({ length: 10 }, giveUp)), new Array(10).fill(0));
  t.strictSame(redialled, []);
});
