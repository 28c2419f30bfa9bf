// @shares-process
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import t from '../support/tap.ts';
import { readBuffer, readFirst, readShared, ReadTurn } from '../../lib/transport/read-buffer.ts';
import { socketPair } from '../support/socket-pair.ts';

/** `count` bytes that no other `seed` has in this order. */
function bytesOf(seed: number, count: number): Buffer {
  const bytes = Buffer.alloc(count);
  for (let i = 0, x = seed; i < count; i++) {
    x = (Math.imul(x, 1103515245) + 12345) >>> 0;
    bytes[i] = x >>> 16;
  }
  return bytes;
}

t.test('many connections are read into one buffer, and none receives the data of another', async (t) => {
  const sent = [1, 2, 3, 4].map((seed) => bytesOf(seed, 3 << 20));
  const received = await Promise.all(
    sent.map(async (bytes) => {
      const { dialled, accepted } = await socketPair(t);
      const chunks: Buffer[] = [];
      const shared = readShared(accepted, (chunk) => {
        t.equal(chunk.buffer, readBuffer.buffer, 'read into the shared buffer');
        chunks.push(Buffer.from(chunk));
      });
      t.ok(shared, 'this version of Node is known inside');
      dialled.end(bytes);
      await once(accepted, 'end');
      return Buffer.concat(chunks);
    }),
  );
  received.forEach((bytes, i) => t.ok(bytes.equals(sent[i]!), `connection ${i}`));
});

t.test('readShared takes over from data events without losing or repeating data', async (t) => {
  const { dialled, accepted } = await socketPair(t);
  const chunks: Buffer[] = [];
  dialled.write('head');
  await new Promise<void>((resolve) =>
    accepted.once('data', (head: Buffer) => {
      chunks.push(head);
      accepted.pause();
      readShared(accepted, (chunk) => chunks.push(Buffer.from(chunk)));
      accepted.resume();
      resolve();
    }),
  );
  dialled.end(bytesOf(5, 1 << 20));
  await once(accepted, 'end');
  t.ok(Buffer.concat(chunks).equals(Buffer.concat([Buffer.from('head'), bytesOf(5, 1 << 20)])));
});

t.test('a paused socket is not read, and loses nothing', async (t) => {
  const { dialled, accepted } = await socketPair(t);
  const bytes = bytesOf(6, 4 << 20);
  const chunks: Buffer[] = [];
  let paused = false;
  readShared(accepted, (chunk) => {
    t.notOk(paused, 'nothing arrives while it is paused');
    chunks.push(Buffer.from(chunk));
    paused = true;
    accepted.pause();
    setImmediate(() => {
      paused = false;
      accepted.resume();
    });
  });
  dialled.end(bytes);
  await once(accepted, 'end');
  t.ok(Buffer.concat(chunks).equals(bytes));
});

t.test('if Node’s internals look different, data events are used', async (t) => {
  const { dialled, accepted } = await socketPair(t);
  // Without a handle that knows user buffers.
  const handle = (accepted as unknown as { _handle: object })._handle;
  Object.defineProperty(handle, 'useUserBuffer', { value: undefined });
  const chunks: Buffer[] = [];
  t.notOk(readShared(accepted, (chunk) => chunks.push(chunk)));
  dialled.end('all of it');
  await once(accepted, 'end');
  t.equal(Buffer.concat(chunks).toString(), 'all of it');
});

t.test('answers can be sent on a socket that is read into the shared buffer', async (t) => {
  const { dialled, accepted } = await socketPair(t);
  readShared(accepted, (chunk) => accepted.write(Buffer.from(chunk)));
  accepted.on('end', () => accepted.end());
  dialled.end(bytesOf(7, 1 << 20));
  t.ok((await buffer(dialled)).equals(bytesOf(7, 1 << 20)));
});

t.test(
  'the first data arrives in small pieces, and nothing is lost when the way of reading changes',
  async (t) => {
    for (const next of ['events', 'shared'] as const) {
      const { dialled, accepted } = await socketPair(t);
      const bytes = bytesOf(7, 1 << 20);
      const chunks: Buffer[] = [];
      const first = new Promise<void>((resolve) => {
        const stop = readFirst(accepted, 100, (chunk) => {
          t.ok(chunk.length <= 100, `${chunk.length} bytes at once`);
          chunks.push(chunk);
          if (chunks.length < 3) return;
          stop!();
          accepted.pause();
          resolve();
        });
        t.ok(stop, 'this version of Node is known inside');
      });
      accepted.resume();
      dialled.end(bytes);
      await first;
      // Whoever takes over may do so later.
      await new Promise(setImmediate);
      t.equal(chunks.length, 3);
      if (next === 'shared') readShared(accepted, (chunk) => chunks.push(Buffer.from(chunk)));
      else accepted.on('data', (chunk: Buffer) => chunks.push(chunk));
      accepted.resume();
      await once(accepted, 'end');
      t.ok(Buffer.concat(chunks).equals(bytes), next);
    }
  },
);

t.test('who brings a lot is read on in the next turn of the event loop', async (t) => {
  const { dialled, accepted } = await socketPair(t);
  const bytes = bytesOf(7, 12 << 20);
  dialled.end(bytes);
  const turn = new ReadTurn(accepted);
  const chunks: Buffer[] = [];
  let inThisTurn = 0;
  let most = 0;
  readShared(accepted, (chunk) => {
    chunks.push(Buffer.from(chunk));
    inThisTurn += chunk.length;
    most = Math.max(most, inThisTurn);
    turn.took(chunk.length);
  });
  let hasEnded = false;
  accepted.once('end', () => (hasEnded = true));
  accepted.resume();
  while (!hasEnded) {
    await new Promise(setImmediate);
    inThisTurn = 0;
  }
  t.ok(Buffer.concat(chunks).equals(bytes), 'all of it, in order');
  // On Windows, libuv may come back to a socket in the same turn after a read that did not fill the buffer.
  if (process.platform !== 'win32') t.ok(most <= 4 * readBuffer.length, `${most} bytes in one turn`);
});

t.test('a socket continues as long as it does not fill the buffer', (t) => {
  const calls: string[] = [];
  const socket = { pause: () => void calls.push('pause'), resume: () => void calls.push('resume') };
  const turn = new ReadTurn(socket as unknown as Socket);
  const full = readBuffer.length;
  for (const bytes of [full, full, full, 10, full, full, full, full - 1]) turn.took(bytes);
  t.strictSame(calls, []);
  for (let i = 0; i < 4; i++) turn.took(full);
  t.strictSame(calls, ['pause']);
  setImmediate(() => {
    t.strictSame(calls, ['pause', 'resume']);
    t.end();
  });
});
