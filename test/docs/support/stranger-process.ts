/**
 * A program that knows nothing of a cluster but its name and its ports: `stranger-process.js NAME CLIENT… -- PEER…`. It
 * tries what a curious or misconfigured program does, and prints everything that it is told, as a list in JSON.
 */
import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { createAuthority, issueCertificate } from '../../../lib/transport/certificates/issue-certificate.ts';
import { parseAddress } from '../../../protocol/address.ts';
import { encodePreamble } from '../../../protocol/client/client-codec.ts';
import { encodeIntroduce } from '../../../protocol/peer/introduction.ts';
import { encodeHello } from '../../../protocol/peer/peer-handshake.ts';
import { PATIENCE_MS } from '../../support/until.ts';

export interface Told {
  readonly port: 'client' | 'peer';
  readonly isEncrypted: boolean;
  /** What was said, for a person. */
  readonly said: string;
  /** One character for each byte. */
  readonly answer: string;
}

const PATHS = [
  '/',
  '/healthz',
  '/readyz',
  '/metrics',
  '/nothing',
  '/v1/status',
  '/v1/members',
  '/v1/explain',
  '/v1/overview',
  '/v1/stacks',
  '/v1/admin/backup',
  '/ui/',
];
/** A connection that stays open after an answer is closed after this much silence. */
const SILENCE_MS = 2_000;

/** From an authority of the stranger's own, with the names that nodes have. */
const own = issueCertificate(createAuthority('stranger', 30), {
  ...{ commonName: 'node 2', hosts: ['127.0.0.1'], uris: [`cordwood://${process.argv[2]!}/node/2`] },
  ...{ usages: ['server', 'client'], days: 1 },
});
const hello = encodeHello({
  ...{ clusterId: 'unknown', from: 2, to: 1, incarnation: 'x', clientAddress: '', features: ['tls'] },
  ...({ lane: 0, maxFrameBytes: 1 << 20 } as const),
});

const SAYINGS: Readonly<Record<Told['port'], readonly (readonly [string, Uint8Array])[]>> = {
  client: [
    ['a line', Buffer.from('push s 1\n')],
    ['the binary protocol', encodePreamble()],
    ...PATHS.map((path) => [`GET ${path}`, request('GET', path)] as const),
    ['a push', request('POST', '/sPush', 's,1')],
    ['a change of members', request('POST', '/v1/admin/remove', '{"id":1}')],
  ],
  peer: [
    ['a line', Buffer.from('hello\n')],
    ['HTTP', request('GET', '/')],
    ['the binary protocol', encodePreamble()],
    ['who are you?', encodeIntroduce()],
    ['I am node 2', hello],
  ],
};

function request(method: string, path: string, body = ''): Buffer {
  return Buffer.from(
    `${method} ${path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
  );
}

async function ask(address: string, isEncrypted: boolean, bytes: Uint8Array): Promise<string> {
  const plain = connect(parseAddress(address));
  const socket: Socket = isEncrypted
    ? connectTls({ socket: plain, rejectUnauthorized: false, cert: own.certificate, key: own.key })
    : plain;
  let answer = '';
  socket.setEncoding('latin1').on('data', (text: string) => (answer += text));
  socket.on('error', () => undefined);
  socket.setTimeout(PATIENCE_MS, () => socket.destroy());
  socket.once('data', () => socket.setTimeout(SILENCE_MS));
  socket.write(bytes);
  await new Promise((resolve) => socket.on('close', resolve));
  return answer;
}

const split = process.argv.indexOf('--');
const told: Told[] = [];
for (const [port, addresses] of [
  ['client', process.argv.slice(3, split)],
  ['peer', process.argv.slice(split + 1)],
] as const)
  for (const address of addresses)
    for (const isEncrypted of [false, true])
      for (const [said, bytes] of SAYINGS[port])
        told.push({ port, isEncrypted, said, answer: await ask(address, isEncrypted, bytes) });
process.stdout.write(JSON.stringify(told));
