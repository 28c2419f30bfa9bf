// @shares-process
import { once } from 'node:events';
import { connect } from 'node:net';
import { Duplex } from 'node:stream';
import { connect as connectTls } from 'node:tls';
import t from '../../support/tap.ts';
import { encodePreamble } from '../../../protocol/client/client-codec.ts';
import { until } from '../../support/until.ts';
import { authority } from '../../transport/certificates/support/certificate-files.ts';
import { topFrame } from '../support/binary.ts';
import { openTlsServer, sayEncrypted } from '../support/tls-server.ts';

/** The end of the handshake, the request and the reset reach the server together, as they do if it pauses. */
async function askAndReset(port: number, request: string | Buffer): Promise<void> {
  const raw = connect(port, '127.0.0.1');
  const held: Buffer[] = [];
  const wire = new Duplex({
    read() {},
    write(chunk: Buffer, _, done) {
      if (raw.bytesRead === 0) raw.write(chunk);
      else held.push(chunk);
      done();
    },
  });
  raw.on('data', (chunk) => wire.push(chunk));
  const socket = connectTls({ socket: wire, servername: 'localhost', ca: authority.certificate });
  await once(socket, 'secureConnect');
  await new Promise((resolve) => socket.write(request, resolve));
  raw.write(Buffer.concat(held));
  await once(raw.resetAndDestroy(), 'close');
  socket.destroy();
}

const REQUESTS = {
  http: 'GET /v1/stacks/s/top HTTP/1.1\r\nHost: localhost\r\n\r\n',
  resp: '*2\r\n$4\r\nLLEN\r\n$1\r\ns\r\n',
  binary: Buffer.concat([encodePreamble(), topFrame(1, 's')]),
};

for (const [protocol, request] of Object.entries(REQUESTS))
  t.test(`a connection that is reset during its handshake is closed: ${protocol}`, async (t) => {
    const hourMs = 3_600_000;
    const limits = { stallTimeoutMs: hourMs, maxCommandTimeoutMs: hourMs, closeGraceMs: hourMs };
    const { port, server } = await openTlsServer(t, {}, { limits });
    // This loads the protocol, and shows that a client that has only finished sending still gets its answer.
    t.not(await sayEncrypted(port, request, true), '');
    await askAndReset(port, request);
    t.not(await sayEncrypted(port, request, true), '');
    await until('no connection to be left', () => server.connections.total === 0);
  });
