import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import type { Ending } from './ending.ts';

const TICK_MS = 10;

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
}

/** Starts a proxy to a loopback port that passes at most `bytesPerSecond` in each direction. */
export async function narrowLink(t: Ending, target: number, bytesPerSecond: number): Promise<NarrowLink> {
  const [up, down] = [new Direction(), new Direction()];
  const options = { allowHalfOpen: true, noDelay: true };
  const server = createServer(options, (near) => {
    const far = connect({ ...options, port: target, host: '127.0.0.1' });
    for (const [{ pairs }, from, to] of [
      [up, near, far],
      [down, far, near],
    ] as const) {
      pairs.set(from, to);
      from
        .on('end', () => to.end())
        .on('error', () => to.destroy())
        .on('close', () => pairs.delete(from));
    }
  }).listen(0, '127.0.0.1');
  const timer = setInterval(() => {
    for (const direction of [up, down]) direction.pass((bytesPerSecond * TICK_MS) / 1000);
  }, TICK_MS);
  t.teardown(() => {
    clearInterval(timer);
    server.close();
    for (const socket of [...up.pairs.keys(), ...down.pairs.keys()]) socket.destroy();
  });
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  return { port, address: `127.0.0.1:${port}`, up, down };
}
