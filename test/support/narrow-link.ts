import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import type { Ending } from './ending.ts';

const TICK_MS = 10;
/** A late tick makes up for at most this much time, so that a busy host does not narrow the link further. */
const MAX_TICK_MS = 250;

/** One direction of the link. Its connections share the bandwidth equally. */
class Direction {
  /** The bytes that have passed. */
  bytes = 0;
  /** Nothing passes beyond this many. */
  maxBytes: number = Infinity;
  readonly pairs: Map<Socket, Socket> = new Map();

  pass(budget: number): void {
    const busy = [...this.pairs.keys()].filter((from) => from.readableLength > 0).length;
    for (const [from, to] of this.pairs) {
      const size = Math.min(from.readableLength, Math.ceil(budget / busy), this.maxBytes - this.bytes);
      const chunk = from.read(size) as Buffer | null;
      if (chunk === null) continue;
      this.bytes += chunk.length;
      to.write(chunk);
    }
  }
}

export interface NarrowLink {
  readonly port: number;
  readonly address: string;
  readonly up: Direction;
  readonly down: Direction;
  /** A test may change this. With `Infinity`, bytes do not wait for a tick either. */
  bytesPerSecond: number;
}

/** Starts a proxy to a loopback port that passes at most `bytesPerSecond` in each direction. */
export async function narrowLink(t: Ending, target: number, bytesPerSecond: number): Promise<NarrowLink> {
  const [up, down] = [new Direction(), new Direction()];
  const link = { up, down, bytesPerSecond };
  const options = { allowHalfOpen: true, noDelay: true };
  const server = createServer(options, (near) => {
    const far = connect({ ...options, port: target, host: '127.0.0.1' });
    for (const [direction, from, to] of [
      [up, near, far],
      [down, far, near],
    ] as const) {
      direction.pairs.set(from, to);
      from
        .on('readable', () => link.bytesPerSecond === Infinity && direction.pass(Infinity))
        .on('end', () => to.end())
        .on('error', () => to.destroy())
        .on('close', () => direction.pairs.delete(from));
    }
  }).listen(0, '127.0.0.1');
  let lastMs = performance.now();
  const timer = setInterval(() => {
    const elapsedMs = Math.min(performance.now() - lastMs, MAX_TICK_MS);
    lastMs = performance.now();
    for (const direction of [up, down]) direction.pass((link.bytesPerSecond * elapsedMs) / 1000);
  }, TICK_MS);
  t.teardown(() => {
    clearInterval(timer);
    server.close();
    for (const socket of [...up.pairs.keys(), ...down.pairs.keys()]) socket.destroy();
  });
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  return Object.assign(link, { port, address: `127.0.0.1:${port}` });
}
