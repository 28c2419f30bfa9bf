// @shares-process
import t from '../../support/tap.ts';
import { FrameStore } from '../../../lib/client/calls/call-queue.ts';

const LONG = new Uint8Array(1 << 20);

t.test('long frames of unknown length take limited memory, with calls always in flight', async (t) => {
  const store = new FrameStore();
  let largest = 0;
  for (let i = 0; i < 64; i++) {
    const chunk = store.chunkFor(64);
    chunk.frames++;
    chunk.writer.bytes(LONG);
    largest = Math.max(largest, chunk.writer.buffer.length);
  }
  t.ok(largest <= 2 * LONG.length, `the largest chunk has ${largest} bytes`);
});

t.test(
  'a chunk that grows leaves its earlier buffers intact, because a socket may send from them',
  async (t) => {
    const store = new FrameStore();
    const inSocket = [100, 20_000, 70_000, 300_000].map((bytes, n) => {
      const { writer } = store.chunkFor(64);
      writer.bytes(Buffer.alloc(bytes, n));
      return writer.buffer.subarray(writer.position - bytes, writer.position);
    });
    t.equal(new Set(inSocket.map(({ buffer }) => buffer)).size, 4, 'each frame has made the chunk grow');
    t.strictSame(
      inSocket.map((frame) => [...new Set(frame)]),
      [[0], [1], [2], [3]],
    );
  },
);

t.test('short frames share a chunk, even after a long one', async (t) => {
  const store = new FrameStore();
  store.chunkFor(64).writer.bytes(LONG);
  const chunk = store.chunkFor(64);
  t.equal(chunk.writer.position, 0);
  chunk.writer.u64(1);
  t.equal(store.chunkFor(64), chunk);
});
