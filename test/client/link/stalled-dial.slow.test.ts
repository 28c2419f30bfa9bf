// A client whose process stalls between its dial and its first bytes, for longer than the node waits for them.
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, Socket } from 'node:net';
import type { Test } from 'tap';
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { refusal } from '../../../lib/server/arrivals/sniff.ts';
import { PATIENCE_MS, until } from '../../support/until.ts';
import { AuthFile } from '../../server/access/support/auth-file.ts';
import { openServer } from '../../server/support/open-server.ts';
import { openTlsServer } from '../../server/support/tls-server.ts';
import { authority } from '../../transport/certificates/support/certificate-files.ts';

const tls = { ca: authority.certificate };

/** Blocks this process after its next dial, before it can notice that it is connected. */
function stallAfterDial(t: Test): void {
  const restore = t.capture(Socket.prototype, 'connect', function (this: Socket, ...args: unknown[]) {
    restore.restore();
    process.nextTick(() =>
      process.nextTick(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_200)),
    );
    return Reflect.apply(Reflect.get(Socket.prototype, 'connect'), this, args) as Socket;
  });
}

/** Passes connections on to `port`, except that the first one gets the text of a node that has waited in vain. */
async function impatientOnce(t: Test, port: number): Promise<string> {
  let isFirst = true;
  const relay = createServer((socket) => {
    socket.on('error', () => undefined);
    if (isFirst) socket.resume().end(refusal('more'));
    else socket.pipe(connect(port, '127.0.0.1').on('error', () => socket.destroy())).pipe(socket);
    isFirst = false;
  });
  await once(relay.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void relay.close());
  return `127.0.0.1:${(relay.address() as AddressInfo).port}`;
}

for (const options of [{ tls }, {}])
  t.test(`a stalled client dials again, ${'tls' in options ? 'with' : 'without'} TLS`, async (t) => {
    const { port } = await openTlsServer(t);
    const addresses = [await impatientOnce(t, port)];
    stallAfterDial(t);
    await using client = await Client.connect({ addresses, ...options });
    t.equal(await client.stack('s').push(1), 1);
  });

t.test('a stalled client still learns that a node has no TLS', async (t) => {
  const { port } = await openServer(t);
  stallAfterDial(t);
  await t.rejects(Client.connect({ addresses: [`127.0.0.1:${port}`], tls }), {
    code: 'PROTOCOL_ERROR',
    message: /does not speak TLS/,
  });
});

t.test('a port with TLS sends no text that any other client could take for its handshake', async (t) => {
  const { port } = await openTlsServer(t, { clients: 'require-all' }, { limits: { handshakeTimeoutMs: 50 } });
  t.strictSame(await connect(port, '127.0.0.1').toArray(), []);
});

t.test('a client that was too late for its login dials again', async (t) => {
  const file = new AuthFile(t);
  const valid = file.add('app', ['read', 'write']);
  file.write();
  const { port, server } = await openServer(t, { handshakeTimeoutMs: 500 }, { auth: file.path });
  let logins = 0;
  const token = async (): Promise<string> => {
    if (logins++ === 0) await until('the node gives up', () => logins > 1 || server.connections.total === 0);
    return valid;
  };
  await using client = await Client.connect({
    addresses: [`127.0.0.1:${port}`],
    token,
    timeoutMs: PATIENCE_MS,
  });
  t.equal(await client.stack('s').push(1), 1);
  t.ok(logins > 1);
});
