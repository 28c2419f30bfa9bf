import { Client } from '../../../../lib/client.ts';
import type { RaftNode } from '../../../../lib/node/node.ts';
import { type Server, type ServerLimits, startServer } from '../../../../lib/server.ts';
import type { RequestMemory } from '../../../../lib/server/memory/request-memory.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';
import type { Test } from '../../../support/tap.ts';
import { closeServer, memoryOf } from '../../support/close-server.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

export const limits: Partial<ServerLimits> = { commandTimeoutMs: 60_000 };

/** Lets the process seem to have this size until the test ends. */
export function setResidentMib(t: Test, mib: number): void {
  t.intercept(process.memoryUsage, 'rss', { value: () => mib << 20 });
}

/** Starts a server whose node has 512 MiB, and a client of it. */
export async function serveSmallNode(
  t: Test,
  given: Partial<ServerLimits> = {},
): Promise<{ node: RaftNode; server: Server; port: number; client: Client; memory: RequestMemory }> {
  const node = await startOneNode(t);
  Object.defineProperty(node[INTERNALS], 'memoryLimitBytes', { value: 512 << 20 });
  const server = await startServer({ node, listen: { port: 0 }, limits: { ...limits, ...given } });
  t.teardown(() => closeServer(server));
  const client = await Client.connect({ addresses: [server.address], timeoutMs: 60_000 });
  t.teardown(() => client.close());
  return { node, server, port: server.port, client, memory: memoryOf(server) };
}
