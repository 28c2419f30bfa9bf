// @shares-process
import { Writable } from 'node:stream';
import t from '../../support/tap.ts';
import { Flow, type FlowConnection } from '../../../lib/server/connections/flow.ts';
import type { ServerState } from '../../../lib/server/connections/server-state.ts';
import { RequestMemory } from '../../../lib/server/memory/request-memory.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodePreamble } from '../../../protocol/client/client-codec.ts';
import { BinaryClient, pushFrame } from '../support/binary.ts';
import { ask } from '../support/http.ts';
import { openServer } from '../support/open-server.ts';

t.test('input that arrives while earlier requests wait is served after them', async (t) => {
  const { node, port, server } = await openServer(t, { maxUnansweredRequests: 10 });
  node.holding = true;
  const busy = new BinaryClient(port);
  t.teardown(() => busy.destroy());
  busy.socket.write(Buffer.concat(Array.from({ length: 10 }, (_, i) => pushFrame(i, 'busy', i))));
  while (node.waiting === 0) await new Promise(setImmediate);

  const client = new BinaryClient(port, new Uint8Array(0));
  t.teardown(() => client.destroy());
  const frames = Array.from({ length: 100 }, (_, i) => pushFrame(i + 1, 'late', 'x'.repeat(100)));
  // Both pieces end in the middle of a frame, and both are larger than what may be sent without a turn.
  const bytes = Buffer.concat([encodePreamble(), ...frames]);
  client.socket.write(bytes.subarray(0, 5_000));
  while (server.connections.binary < 2) await new Promise(setImmediate);
  client.socket.end(bytes.subarray(5_000));
  // Two round trips through the same server: the second piece has arrived.
  for (let i = 0; i < 2; i++) await ask(port, '/healthz');

  node.holding = false;
  node.work();
  await client.frame(frames.length + 1);
  t.strictSame(
    client.frames.slice(1).map((frame) => frame.value),
    frames.map((_, i) => i + 1),
    'each is answered, in order',
  );
  await client.closed;
});

t.test('a preamble that arrived while the process was stalled is in time', async (t) => {
  const handshakeTimeoutMs = 100;
  const { port, server } = await openServer(t, { handshakeTimeoutMs });
  const client = new BinaryClient(port, new Uint8Array(0));
  t.teardown(() => client.destroy());
  const preamble = encodePreamble();
  client.socket.write(preamble.subarray(0, 5));
  while (server.connections.total === 0) await new Promise(setImmediate);
  client.socket.write(preamble.subarray(5));
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2 * handshakeTimeoutMs);
  t.match(await client.frame(1), { value: { version: 1 } });
});

t.test('output stays intact until the socket has sent it', async (t) => {
  const limits = { pauseOutputBytes: Infinity, maxOutputBytes: Infinity };
  const server = { limits, memory: new RequestMemory(limits) } as unknown as ServerState;
  for (const kind of ['free', 'blocked', 'blocked TLS'])
    for (const bytes of [100, 20_000, 300_000]) {
      const sent: Buffer[] = [];
      const socket = new Writable({
        write(chunk: Buffer, _encoding, done) {
          const read = (): void => {
            sent.push(Buffer.from(chunk));
            done();
          };
          // A socket whose kernel buffer is full reads the chunk after `write` has returned.
          if (kind === 'free') read();
          else setImmediate(read);
        },
      });
      const flow = new Flow(server, {
        socket,
        isEncrypted: kind === 'blocked TLS',
      } as unknown as FlowConnection);
      const out = new ByteWriter();
      const responses = [1, 2, 3].map((n) => Buffer.alloc(bytes, n));
      for (const response of responses) {
        out.bytes(response);
        // The previous write ends while this response waits in `out`.
        await new Promise(setImmediate);
        flow.send(out);
      }
      await new Promise((resolve) => socket.end(resolve));
      t.ok(Buffer.concat(sent).equals(Buffer.concat(responses)), `${bytes} bytes, ${kind} socket`);
    }
});
