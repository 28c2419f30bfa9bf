import type { RaftNode } from '../../../lib/built-in/node.ts';
import { startServer, type Server, type ServerOptions } from '../../../lib/server.ts';
import { startOneNode } from '../../support/cluster/one-node.ts';
import type { Ending } from '../../support/ending.ts';
import { closeServer } from './close-server.ts';

/** Serves a real node, a cluster of its own, until the test ends. */
export async function serveOneNode(
  t: Ending,
  options: Partial<ServerOptions> = {},
): Promise<{ node: RaftNode; server: Server; port: number }> {
  const node = await startOneNode(t);
  const server = await startServer({ node, listen: { port: 0 }, ...options });
  t.teardown(() => closeServer(server));
  return { node, server, port: server.port };
}
