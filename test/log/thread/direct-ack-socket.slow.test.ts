// @shares-process
import fs from 'node:fs';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import path from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import t from '../../support/tap.ts';
import { DirectAckSocket } from '../../../lib/log/thread/direct-ack-socket.ts';
import { socketPair } from '../../support/socket-pair.ts';
import { tlsPair } from '../../support/tls-pair.ts';
import { testDir } from '../../support/test-dir.ts';
import { modulePath } from '../../support/module-path.ts';

/** `length | 0 | number | filler`. */
function ownFrame(number: number, length: number): Buffer {
  const frame = Buffer.alloc(length, 0xee);
  frame.writeUInt32BE(length, 0);
  frame.writeUInt8(0, 4);
  frame.writeUInt32BE(number, 5);
  return frame;
}

/** Frames as they arrive: who sent each, and its number. */
function readFrames(socket: Socket, onFrame: (sender: number, number: number) => void): void {
  let chunks: Buffer[] = [];
  let bytes = 0;
  // Joined only once a frame is whole: long frames arrive in many chunks.
  let wanted = 9;
  socket.on('data', (chunk: Buffer) => {
    chunks.push(chunk);
    bytes += chunk.length;
    if (bytes < wanted) return;
    let rest = Buffer.concat(chunks);
    while (rest.length >= 9 && rest.length >= rest.readUInt32BE(0)) {
      onFrame(rest[4]!, rest.readUInt32BE(5));
      rest = rest.subarray(rest.readUInt32BE(0));
    }
    chunks = [rest];
    bytes = rest.length;
    wanted = bytes >= 9 ? rest.readUInt32BE(0) : 9;
  });
}

t.test('two threads can send on one connection without mixing their frames', async (t) => {
  const { dialled, accepted } = await socketPair(t);
  const lent = DirectAckSocket.of(dialled)!;
  t.ok(lent, 'this version of Node is known inside');
  const received: [own: number[], others: number[]] = [[], []];
  readFrames(accepted, (sender, number) => received[sender]!.push(number));
  const stop = new Int32Array(new SharedArrayBuffer(4));
  const worker = new Worker(modulePath('test/log/support/direct-ack-sender.ts'), {
    workerData: { lent: { memory: lent.memory, fd: lent.fd }, stop },
  });
  let sent = 0;
  let rests = 0;
  // Until the other thread has had its turn often; long frames that the kernel does not take at once are among ours.
  while (received[1].length < 2000 || sent < 200) {
    const rest = lent.reclaim()!;
    if (rest.length > 0) rests++;
    const isLong = sent < 200 && sent % 10 === 0;
    const frame = ownFrame(sent++, isLong ? 4 << 20 : 100);
    await new Promise((resolve) => dialled.write(Buffer.concat([rest, frame]), resolve));
    lent.lend();
    await nextTurn();
  }
  Atomics.store(stop, 0, 1);
  const [sentByOther] = (await once(worker, 'message')) as [number];
  dialled.end(lent.reclaim()!);
  await once(accepted, 'end');
  const counted = (count: number): number[] => Array.from({ length: count }, (_, i) => i);
  t.strictSame(received[0], counted(sent));
  // A frame that left in part is not counted by who sent it, who says the same once more; its rest went before ours.
  t.strictSame([...new Set(received[1])], counted(received[1].at(-1)! + 1));
  t.equal(received[1].length, sentByOther + rests);
});

t.test('the log thread sends nothing on a socket that is not lent, or was taken back', async (t) => {
  const { dialled } = await socketPair(t);
  const lent = DirectAckSocket.of(dialled)!;
  const frame = Buffer.from('frame');
  t.notOk(lent.send(frame));
  lent.lend();
  t.ok(lent.send(frame));
  t.equal(lent.reclaim()?.length, 0);
  t.notOk(lent.send(frame));
});

t.test('an encrypted connection is never lent, because plain frames would corrupt its stream', async (t) => {
  const { dialled, accepted, raw } = await tlsPair(t);
  for (const end of ['dialled', 'accepted'] as const) {
    const fdOf = (socket: Socket): unknown => (socket as unknown as { _handle: { fd: number } })._handle.fd;
    const socket = end === 'dialled' ? dialled : accepted;
    t.ok(Number(fdOf(socket)) >= 0, 'it shows a file descriptor');
    t.equal(fdOf(socket), fdOf(raw[end]), 'which is that of the connection below');
    t.equal(DirectAckSocket.of(socket), null);
  }
});

t.test('nothing is written to a closed connection, whose descriptor may be reused', async (t) => {
  const { dialled } = await socketPair(t);
  const lent = DirectAckSocket.of(dialled)!;
  lent.lend();
  dialled.destroy();
  // Its owner hears of the end later than it is closed, and may mean to lend it once more.
  lent.lend();
  await once(dialled, 'close');
  const file = path.join(testDir(t), 'next');
  const opened: number[] = [];
  while (opened.at(-1) !== lent.fd && opened.length < 100) opened.push(fs.openSync(file, 'w'));
  t.equal(opened.at(-1), lent.fd, 'another file has the number');
  t.notOk(lent.send(Buffer.from('frame')));
  for (const fd of opened) fs.closeSync(fd);
  t.equal(fs.statSync(file).size, 0);
});

t.test('a thread that died while sending does not block the owner forever', async (t) => {
  const { dialled } = await socketPair(t);
  const lent = DirectAckSocket.of(dialled)!;
  lent.lend();
  const SENDING = 2;
  Atomics.store(lent.memory, 0, SENDING);
  t.equal(lent.reclaim(), null);
  t.equal(lent.reclaim(), null, 'known by now');
  t.notOk(lent.send(Buffer.from('frame')));
});

t.test('a peer that does not read blocks nobody, and gets every frame whole', async (t) => {
  const { dialled, accepted } = await socketPair(t);
  accepted.pause();
  const lent = DirectAckSocket.of(dialled)!;
  lent.lend();
  let sent = 0;
  while (lent.send(ownFrame(sent, 56))) sent++;
  t.ok(sent > 100);
  const rest = lent.reclaim()!;
  t.ok(rest.length < 56);
  const received: number[] = [];
  readFrames(accepted, (_, number) => received.push(number));
  dialled.end(Buffer.concat([rest, ownFrame(sent + 1, 56)]));
  accepted.resume();
  await once(accepted, 'end');
  const whole = Array.from({ length: rest.length > 0 ? sent + 1 : sent }, (_, i) => i);
  t.strictSame(received, [...whole, sent + 1]);
});
