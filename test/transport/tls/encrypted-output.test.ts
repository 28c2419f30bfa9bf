// @shares-process
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { TLSSocket } from 'node:tls';
import type { Test } from 'tap';
import t from '../../support/tap.ts';
import { flushedBytes } from '../../../lib/transport/flushed-bytes.ts';
import { LaneOutput } from '../../../lib/transport/lane-output.ts';
import { PeerTls } from '../../../lib/transport/tls/peer-tls.ts';
import { type TcpTransportOptions, transportContext } from '../../../lib/transport/transport-options.ts';
import { Lane } from '../../../protocol/constants.ts';
import { socketPair } from '../../support/socket-pair.ts';
import { until } from '../../support/until.ts';
import { TestAuthority } from '../support/peer-certificates.ts';
import { bothUp, frame, start } from '../support/transport-pair.ts';

const UNIX = { skip: process.platform === 'win32' && 'Windows does not report the progress of a write' };
const authority = new TestAuthority();

interface EncryptedLane {
  readonly output: LaneOutput;
  readonly socket: TLSSocket;
  /** The other end, which does not read until it is told to. */
  readonly peer: TLSSocket;
  /** The delays of the timers that are set, by their callbacks. */
  readonly timers: Map<() => void, number>;
  readonly send: (bytes: Uint8Array) => void;
  readonly fireTimers: () => void;
}

async function encryptedLane(test: Test): Promise<EncryptedLane> {
  const { dialled, accepted } = await socketPair(test);
  const tlsOf = (id: number): PeerTls =>
    new PeerTls(authority.options(authority.node(id)), id, '127.0.0.1:1');
  const socket = tlsOf(1).dialled(dialled);
  const peer = await new Promise<TLSSocket>((secured, failed) =>
    tlsOf(2).accepted(accepted, { secured, failed }),
  );
  for (const end of [socket, peer]) end.on('error', () => {});
  const timers = new Map<() => void, number>();
  const { limits } = transportContext({ limits: { stallTimeoutMs: 1000 } } as TcpTransportOptions);
  const setTimer = (delayMs: number, callback: () => void): (() => void) => {
    timers.set(callback, delayMs);
    return () => void timers.delete(callback);
  };
  const output = new LaneOutput(limits, Lane.data, setTimer);
  output.use(socket);
  return {
    output,
    socket,
    peer,
    timers,
    send(bytes) {
      if (!output.add([bytes], bytes.length)) throw new Error('the lane is full');
      output.flush();
    },
    fireTimers() {
      const due = [...timers.keys()];
      timers.clear();
      for (const callback of due) callback();
    },
  };
}

/** Sends frames of one size, each after the last one has left, until the kernel takes no more. */
async function fillKernel({ socket, send }: EncryptedLane, frameBytes: number): Promise<void> {
  while (socket.writableLength === 0) {
    send(new Uint8Array(frameBytes));
    await nextTurn();
    await nextTurn();
  }
}

t.test('the stall timeout ends a long encrypted write only if no byte of it has moved', UNIX, async (t) => {
  const { socket, peer, timers, send, fireTimers } = await encryptedLane(t);
  send(new Uint8Array(64 << 20));
  t.strictSame([...timers.values()], [500]);
  fireTimers();
  const before = flushedBytes(socket);
  peer.resume();
  while (flushedBytes(socket) === before) await nextTurn();
  t.ok(socket.writableLength > 0, 'the write has not ended');
  fireTimers();
  t.notOk(socket.destroyed, 'progress restarts the timeout');
  fireTimers();
  t.notOk(socket.destroyed, 'half of the stall timeout has passed');
  fireTimers();
  t.ok(socket.destroyed);
});

t.test("a transport ends a stalled encrypted lane with the system's timer", UNIX, async (t) => {
  const tlsOf = (id: number) => authority.options(authority.node(id));
  const one = await start(t, 1, { tls: tlsOf(1), limits: { stallTimeoutMs: 100 } });
  const two = await start(t, 2, { tls: tlsOf(2) });
  const relayed: Socket[] = [];
  const relay = createServer((from) => {
    const to = connect(two.transport.port, '127.0.0.1');
    for (const end of [from, to]) relayed.push(end.on('error', () => {}));
    from.pipe(to).pipe(from);
  });
  await once(relay.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => {
    relay.close();
    for (const end of relayed) end.destroy();
  });
  const peerAddress = `http://127.0.0.1:${(relay.address() as AddressInfo).port}`;
  one.transport.setPeers([one.member, { ...two.member, peerAddress }]);
  two.transport.setPeers([one.member, two.member]);
  await bothUp([one, two]);
  t.equal(one.transport.isPlain?.(2), false);

  // The connections stay open, but nothing reads them any more.
  for (const end of relayed) end.unpipe().pause();
  const large = frame('x'.repeat(1 << 20));
  await until('the lane to go down', () => {
    if (one.events.of('down').length > 0) return true;
    while (one.transport.send(2, Lane.data, [large]));
    one.transport.flush();
    return false;
  });
  t.strictSame(one.events.of('down'), [{ what: 'down', peer: 2, lane: Lane.data }]);
});

t.test('a peer that stalls within a short frame is disconnected, also while frames are added', async (t) => {
  const lane = await encryptedLane(t);
  await fillKernel(lane, 8000);
  for (let check = 0; check < 3 && !lane.socket.destroyed; check++) {
    lane.send(new Uint8Array(100));
    lane.fireTimers();
  }
  t.ok(lane.socket.destroyed);
});

t.test('a busy lane stays open with one timer, and an idle or closed one has none', async (t) => {
  const { socket, peer, timers, send, fireTimers } = await encryptedLane(t);
  const sent = (): Promise<unknown> => until('the frame has left', () => socket.writableLength === 0);
  peer.resume();
  for (let check = 0; check < 5; check++) {
    send(new Uint8Array(100));
    fireTimers();
    t.strictSame([socket.destroyed, socket.timeout, timers.size], [false, undefined, 1]);
    await sent();
  }
  fireTimers();
  t.equal(timers.size, 0);
  send(new Uint8Array(100));
  t.equal(timers.size, 1);
  socket.destroy();
  await until('the timer is cancelled', () => timers.size === 0);
});

t.test('frames that wait in the socket are not overwritten by later ones', async (t) => {
  const { output, socket, peer } = await encryptedLane(t);
  const expected: Buffer[] = [];
  const received: Buffer[] = [];
  peer.on('data', (chunk: Buffer) => received.push(chunk));
  for (let n = 0; n < 300; n++) {
    // Only the first write of a turn is encrypted at once. Parts of 32 KiB or more are not copied.
    const part = Buffer.alloc([10, 3000, 30_000, 40_000, 700][n % 5]!, n);
    expected.push(part);
    output.add([part], part.length);
    if (n % 3 !== 0) output.flush();
    if (n % 23 === 0) await until('the frames have left', () => socket.writableLength === 0);
  }
  output.end();
  await until('the end of the connection', () => peer.readableEnded);
  t.ok(Buffer.concat(received).equals(Buffer.concat(expected)));
});

t.test('several writes in one turn share one buffer', async (t) => {
  const { socket, send } = await encryptedLane(t);
  const writes = t.capture(socket, 'write', socket.write.bind(socket));
  for (let n = 0; n < 10; n++) send(new Uint8Array(100));
  const buffers = writes().map(({ args }) => (args[0] as Buffer).buffer);
  t.strictSame([buffers.length, new Set(buffers).size], [10, 1]);
});

t.test('an ack on an encrypted lane follows earlier frames, and is not sent after later ones', async (t) => {
  const { output, socket, peer, send } = await encryptedLane(t);
  const ack = Buffer.from('ack ');
  let received = '';
  peer.on('data', (chunk: Buffer) => (received += chunk.toString()));
  output.add([Buffer.from('first ')], 6);
  t.equal(output.lend(), null, 'a frame waits in the queue');
  output.flush();
  t.ok(output.lend()!.send(ack));

  const overtaken = output.lend()!;
  send(Buffer.from('later'));
  t.notOk(overtaken.send(ack), 'the node has sent something since');
  const replaced = output.lend()!;
  output.use(null);
  t.notOk(replaced.send(ack), 'the lane has given up the connection');
  output.use(socket);
  const ended = output.lend()!;
  output.end();
  t.notOk(ended.send(ack), 'the connection is ending');
  await until('the end of the connection', () => peer.readableEnded);
  t.equal(received, 'first ack later');
});
