import type { Test } from 'tap';
import { startServer } from '../../../lib/server.ts';
import type { Server, ServerLimits, ServerOptions } from '../../../lib/server.ts';
import { closeServer } from './close-server.ts';
import { FakeNode } from './fake-node.ts';

/** A server, closed with the test, and the node behind it. */
export async function openServer(
  t: Test,
  limits: Partial<ServerLimits> = {},
  options: Omit<Partial<ServerOptions>, 'node' | 'limits'> = {},
): Promise<{ node: FakeNode; server: Server; port: number }> {
  const node = new FakeNode();
  const server = await startServer({
    node,
    listen: { port: 0 },
    limits: { closeGraceMs: 500, ...limits },
    ...options,
  });
  t.teardown(() => closeServer(server));
  return { node, server, port: server.port };
}
