/** A process that begins TLS handshakes and finishes none. */
import { connect, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { connect as connectTls } from 'node:tls';
import { parseAddress } from '../../../../protocol/address.ts';

export type ToUnfinished =
  /** Opens the connections. Half of them say hello and leave it at that; half send a byte of it each second. */
  | {
      readonly type: 'begin';
      readonly address: string;
      readonly connections: number;
      readonly refusing: number;
    }
  /** Is answered when the node has closed all of them. */
  | { readonly type: 'wait' };

export type FromUnfinished =
  | { readonly type: 'begun'; readonly open: number }
  | { readonly type: 'closed'; readonly refused: number }
  | { readonly type: 'failed'; readonly message: string };

/** The node treats clients by address, so this one has an address of its own where the system allows that. */
const from = process.platform === 'linux' ? { localAddress: '127.0.0.2' } : {};
const BYTE_EVERY_MS = 1_000;

const open = new Set<Socket>();
let allClosed: () => void = () => undefined;
let isOver = false;
let refused = 0;

/** Returns the first bytes that a TLS client sends. */
function clientHello(): Promise<Buffer> {
  return new Promise((resolve) => {
    const wire = new Duplex({
      read: () => undefined,
      write: (chunk: Buffer, _encoding, done) => {
        resolve(chunk);
        done();
      },
    });
    connectTls({ socket: wire }).on('error', () => undefined);
  });
}

/** Resolves when the connection is open or has failed. */
function begin(address: string, hello: Buffer, isSlow: boolean): Promise<void> {
  return new Promise((resolve) => {
    const socket = connect({ ...parseAddress(address), ...from, noDelay: true });
    let timer: NodeJS.Timeout | undefined;
    open.add(socket);
    socket.on('error', () => undefined);
    socket.on('data', () => undefined);
    socket.on('connect', () => {
      let sent = 0;
      if (!isSlow) socket.write(hello);
      else timer = setInterval(() => socket.write(hello.subarray(sent, ++sent)), BYTE_EVERY_MS);
      resolve();
    });
    socket.on('close', () => {
      clearInterval(timer);
      open.delete(socket);
      if (open.size === 0) allClosed();
      resolve();
    });
  });
}

/** Connects again and again, and each time refuses the node's certificate at the end of the handshake. */
function refuse(address: string): void {
  if (isOver) return;
  const { host, port } = parseAddress(address);
  const socket = connectTls({ socket: connect({ host, port, ...from }), ca: [] });
  socket.on('error', () => refused++);
  socket.on('close', () => setImmediate(refuse, address));
}

async function obey(message: ToUnfinished): Promise<FromUnfinished> {
  if (message.type === 'wait') {
    if (open.size > 0) await new Promise<void>((resolve) => (allClosed = resolve));
    isOver = true;
    return { type: 'closed', refused };
  }
  const { address, connections, refusing } = message;
  const hello = await clientHello();
  for (let i = 0; i < refusing; i++) refuse(address);
  await Promise.all(Array.from({ length: connections }, (_, i) => begin(address, hello, i % 2 === 0)));
  return { type: 'begun', open: open.size };
}

process.on('message', (message: ToUnfinished) => {
  obey(message).then(
    (answer) => process.send?.(answer),
    (error: unknown) => process.send?.({ type: 'failed', message: String(error) }),
  );
});
process.on('disconnect', () => process.exit());
