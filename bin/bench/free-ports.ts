import { createServer, type Server } from 'node:net';

/**
 * Lower than the ports of outgoing connections, of `cordwood local up` and of the tests, so that a port stays free
 * while its node is down.
 */
const LOWEST = 10_000;
const HIGHEST = 12_300;

/** A port is free again until its node has started, and another cluster may be choosing its ports meanwhile. */
const handedOut = new Set<number>();

/** Returns `count` free ports of 127.0.0.1. */
export async function freePorts(count: number): Promise<number[]> {
  const held: Server[] = [];
  try {
    for (let tries = 0; held.length < count; tries++) {
      if (tries > 50 * count) throw new Error('no free ports found');
      const port = LOWEST + Math.floor(Math.random() * (HIGHEST - LOWEST));
      if (handedOut.has(port)) continue;
      handedOut.add(port);
      const server = await listen(port);
      if (server !== null) held.push(server);
    }
    return held.map((server) => (server.address() as { port: number }).port);
  } finally {
    await Promise.all(held.map((server) => new Promise((resolve) => server.close(resolve))));
  }
}

function listen(port: number): Promise<Server | null> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(null));
    server.listen(port, '127.0.0.1', () => resolve(server));
  });
}
