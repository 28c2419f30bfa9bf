// A socket that cannot send keeps reading the buffer that it was given, so that buffer must not be reused meanwhile.
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, Socket } from 'node:net';
import { Redis } from 'ioredis';
import t, { type Test } from '../../support/tap.ts';
import { Client } from '../../../lib/index.ts';
import { startServer } from '../../../lib/server.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { until } from '../../support/until.ts';
import { authority, nodeCertificate } from '../../transport/certificates/support/certificate-files.ts';

const { node, client: local } = await startTestNode({ after: (close) => t.teardown(close) });
const { certificate: cert, key } = nodeCertificate();
const ca = authority.certificate;
const SIZES = [20_000, 70_000, 300_000, 1_200_000, 2_500_000];
/** 33 MB, which is more than the kernel buffers for a socket that nobody reads. */
const VALUES = Array.from({ length: 40 }, (_, n) => Buffer.alloc(SIZES[n % SIZES.length]! + n, `${n};`));

/** Returns the index of each value in `VALUES`, or -1 if it is corrupted. */
const indexesOf = (values: unknown[]): number[] =>
  values.map((value) => VALUES.findIndex((each) => each.equals(Buffer.from(value as Uint8Array))));

/** Starts a server behind a proxy for one connection, which can stop reading from either side. */
async function blockableServer(t: Test, hasTls: boolean) {
  const server = await startServer({ node, listen: { port: 0 }, ...(hasTls && { tls: { cert, key, ca } }) });
  const from = {} as Record<'client' | 'server', Socket>;
  const proxy = createServer((client) => {
    const upstream = connect(server.port, '127.0.0.1');
    Object.assign(from, { client, server: upstream });
    for (const [one, other] of [
      [client, upstream],
      [upstream, client],
    ] as const)
      one
        .on('data', (bytes) => other.write(bytes))
        .on('error', () => {})
        .on('close', () => other.destroy());
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => (proxy.close(), server.close()));
  return { port: (proxy.address() as AddressInfo).port, from };
}

/** Returns a function that waits until a socket holds bytes that the kernel has not accepted. */
function watchSockets(t: Test): (reader: Socket) => Promise<unknown> {
  const sockets = new Set<Socket>();
  const write = Reflect.get(Socket.prototype, 'write') as (...args: unknown[]) => boolean;
  t.capture(Socket.prototype, 'write', function (this: Socket, ...args: unknown[]) {
    sockets.add(this);
    return write.apply(this, args);
  });
  return (reader) => {
    let last = 0;
    return until('a socket is blocked', () => {
      const unsent =
        [...sockets].find(
          ({ localPort, remotePort }) => localPort === reader.remotePort && remotePort === reader.localPort,
        )?.writableLength ?? 0;
      const isStuck = unsent > 0 && unsent === last;
      last = unsent;
      return isStuck;
    });
  };
}

for (const hasTls of [false, true]) {
  const over = hasTls ? 'TLS' : 'TCP';
  const clientOf = (port: number): Promise<Client> =>
    Client.connect({
      addresses: [`127.0.0.1:${port}`],
      preferLeader: false,
      timeoutMs: 90_000,
      stallMs: 90_000,
      ...(hasTls && { tls: { ca } }),
    });

  t.test(`requests and responses over ${over}`, async (t) => {
    const { port, from } = await blockableServer(t, hasTls);
    await using client = await clientOf(port);
    const [stack, blocked] = [client.stack(t.name), watchSockets(t)];
    await stack.create();
    from.client.pause();
    const pushes = Promise.all(VALUES.map((value) => stack.push(value)));
    await blocked(from.client);
    from.client.resume();
    await pushes;
    from.server.pause();
    const pops = Promise.all(VALUES.map(() => stack.pop()));
    await blocked(from.server);
    from.server.resume();
    const received = await pops;
    // A result that still points into a connection's buffer changes with later traffic.
    for (const value of VALUES.slice(0, SIZES.length)) await Promise.all([stack.push(value), stack.pop()]);
    t.strictSame(
      indexesOf(received).sort((a, b) => a - b),
      [...VALUES.keys()],
    );
  });

  t.test(`requests that are aborted while they wait in the socket, over ${over}`, async (t) => {
    const { port, from } = await blockableServer(t, hasTls);
    await using client = await clientOf(port);
    const [stack, blocked, stopping] = [client.stack(t.name), watchSockets(t), new AbortController()];
    await stack.create();
    const connection = from.client.pause();
    const pushes = Promise.allSettled(VALUES.map((value) => stack.push(value, { signal: stopping.signal })));
    await blocked(connection);
    stopping.abort();
    await pushes;
    const last = stack.push(VALUES[0]);
    connection.resume();
    await last;
    const stored = indexesOf(await local.stack(t.name).range()).reverse();
    t.ok(stored.length > 1 && from.client === connection, 'the aborted requests have arrived');
    t.strictSame(stored, [...stored.slice(1).keys(), 0]);
  });

  t.test(`replies to a Redis client over ${over}`, async (t) => {
    const { port, from } = await blockableServer(t, hasTls);
    const redis = new Redis(port, '127.0.0.1', hasTls ? { tls: { ca } } : {});
    t.teardown(() => redis.disconnect());
    const blocked = watchSockets(t);
    await Promise.all(VALUES.map((value) => redis.lpush(t.name, value)));
    from.server.pause();
    const pops = Promise.all(VALUES.map(() => redis.lpopBuffer(t.name)));
    await blocked(from.server);
    from.server.resume();
    t.strictSame(indexesOf(await pops), [...VALUES.keys()].reverse());
  });
}
