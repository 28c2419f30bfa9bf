import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { connect as connectTls, type TLSSocket } from 'node:tls';
import type { Test } from 'tap';
import type { ServerLimits, ServerOptions } from '../../../lib/server.ts';
import { authority, nodeCertificate } from '../../transport/certificates/support/certificate-files.ts';
import type { KeyPair } from '../../../lib/transport/certificates/issue-certificate.ts';
import { openServer } from './open-server.ts';

const { certificate: cert, key } = nodeCertificate();

/** As `openServer`, with a certificate. */
export function openTlsServer(
  t: Test,
  tls: Partial<NonNullable<ServerOptions['tls']>> = {},
  { limits, ...options }: TlsServerOptions = {},
): ReturnType<typeof openServer> {
  const given = tls.certs === undefined ? { cert, key, ca: authority.certificate, ...tls } : tls;
  return openServer(t, limits, { ...options, tls: given });
}

export interface TlsServerOptions extends Pick<ServerOptions, 'auth' | 'logger'> {
  readonly limits?: Partial<ServerLimits>;
}

/** An encrypted connection whose certificate has been verified. */
export async function encrypted(to: number | Socket, own?: KeyPair): Promise<TLSSocket> {
  // TLS does not pass `allowHalfOpen` on when it makes the connection itself.
  const raw = typeof to === 'number' ? connect({ port: to, host: '127.0.0.1', allowHalfOpen: true }) : to;
  const socket = connectTls({
    socket: raw,
    servername: 'localhost',
    ca: authority.certificate,
    cert: own?.certificate,
    key: own?.key,
  });
  socket.on('error', () => {});
  socket.on('end', () => socket.end());
  await once(socket, 'secureConnect');
  return socket;
}

/** Sends text on an encrypted connection and resolves to all that comes back until it is closed. */
export async function sayEncrypted(
  port: number,
  text: string | Uint8Array,
  end = false,
  own?: KeyPair,
): Promise<string> {
  const socket = await encrypted(port, own);
  let answer = '';
  socket.setEncoding('latin1');
  socket.on('data', (chunk: string) => (answer += chunk));
  if (end) socket.end(text);
  else socket.write(text);
  await once(socket, 'close');
  return answer;
}
