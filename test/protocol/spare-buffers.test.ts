import t from '../support/tap.ts';
import { FrameStore } from '../../lib/client/calls/call-queue.ts';
import { Client } from '../../lib/index.ts';
import { startServer } from '../../lib/server.ts';
import { startTestNode } from '../../lib/testing/test-node.ts';
import { FrameSplitter } from '../../protocol/frame-splitter.ts';
import { releaseBuffer, takeBuffer } from '../../protocol/spare-buffers.ts';
import { encode, RespClient } from '../server/resp/support/resp-client.ts';
import { Random } from '../support/random.ts';

t.test('a released buffer is handed out once', async (t) => {
  const buffer = takeBuffer(100_000);
  t.equal(buffer.length, 128 << 10);
  releaseBuffer(buffer);
  t.strictSame([takeBuffer(70_000) === buffer, takeBuffer(70_000) === buffer], [true, false]);
});

t.test('tests overwrite every released buffer', async (t) => {
  for (const bytes of [100, 1 << 17]) {
    const buffer = takeBuffer(bytes).fill(1);
    releaseBuffer(buffer);
    t.notOk(buffer.includes(1));
  }
});

t.test('at most 32 MiB are kept', async (t) => {
  const buffers = Array.from({ length: 40 }, () => takeBuffer(1 << 20));
  buffers.forEach(releaseBuffer);
  const reused = buffers.filter(() => buffers.includes(takeBuffer(1 << 20))).length;
  t.ok(reused > 0 && reused <= 32, `${reused} were reused`);
});

t.test('a large frame keeps its buffer until it has been consumed', async (t) => {
  const frame = Buffer.alloc(300_000, 7);
  frame.writeUInt32LE(frame.length - 4);
  const splitter = new FrameSplitter(1 << 20);
  let used: Uint8Array | undefined;
  for (let at = 0; at < frame.length; at += 30_000)
    splitter.push(frame.subarray(at, at + 30_000), (bytes, start, end) => {
      takeBuffer(frame.length).fill(0);
      t.ok(frame.equals(bytes.subarray(start, end)));
      used = bytes;
    });
  t.ok(takeBuffer(frame.length) === used);
});

t.test(
  'a chunk of calls that has grown releases its memory only when it is recycled, and once',
  async (t) => {
    const store = new FrameStore();
    const chunk = store.chunkFor(0);
    const { buffer } = chunk.writer.bytes(Buffer.alloc(3 << 20));
    store.chunkFor(0);
    const isReused = (): boolean => takeBuffer(buffer.length) === buffer;
    t.notOk(isReused());
    store.recycle(chunk);
    store.recycle(chunk);
    t.strictSame([isReused(), isReused()], [true, false]);
  },
);

t.test('large values stay intact while clients, connections and sessions share the spares', async (t) => {
  const { node } = await startTestNode({ after: (close) => t.teardown(close) });
  await using server = await startServer({ node, listen: { port: 0 } });
  await using remote = await Client.connect({ addresses: [server.address], timeoutMs: 60_000 });
  await using local = Client.local(node, { timeoutMs: 60_000 });
  const random = new Random(1);
  let intact = 0;
  const slots = Array.from({ length: 24 }, async (_, slot) => {
    const stack = (slot % 4 === 0 ? local : remote).stack<Uint8Array>(`s${slot}`);
    for (let i = 0; i < 8; i++) {
      const value = Buffer.alloc(20_000 + random.below(900_000), `${slot}/${i};`);
      await stack.push(value);
      if (value.equals((await stack.top())!) && value.equals((await stack.pop())!)) intact++;
    }
  });
  await Promise.all(slots);
  t.equal(intact, 24 * 8);
});

t.test('the large frame of a single call is reused, too', async (t) => {
  const store = new FrameStore();
  const chunk = store.chunkFor(0);
  const { buffer } = chunk.writer.bytes(Buffer.alloc(3 << 20));
  store.recycle(chunk);
  t.ok(takeBuffer(buffer.length) === buffer);
  t.not(store.chunkFor(0), chunk);
});

t.test('large values stay intact in the pipelines of Redis clients', async (t) => {
  const { node } = await startTestNode({ after: (close) => t.teardown(close) });
  await using server = await startServer({ node, listen: { port: 0 } });
  const random = new Random(1);
  const pipelines = [0, 1, 2].map(async (slot) => {
    const client = new RespClient(Number(server.address.split(':')[1]));
    // The second value is not UTF-8.
    const values = ['a', '\xff', 'c'].map((mark) =>
      Buffer.alloc(200_000 + random.below(2_000_000), `${mark}${slot};`, 'latin1'),
    );
    const commands = values.flatMap((value) => [
      `llen s${slot}`,
      encode('lpush', `s${slot}`, value),
      `lpop s${slot}`,
    ]);
    const replies = await client.say(...commands);
    client.socket.destroy();
    return replies === values.map((value) => `:0 :1 $${value.length} ${value.toString('latin1')}`).join(' ');
  });
  t.strictSame(await Promise.all(pipelines), [true, true, true]);
});
