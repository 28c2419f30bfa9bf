import type { ServerState } from '../../../lib/server/connections/server-state.ts';
import type { Server } from '../../../lib/server.ts';
import type { RequestMemory } from '../../../lib/server/memory/request-memory.ts';
import { until } from '../../support/until.ts';

export const memoryOf = (server: unknown): RequestMemory => (server as ServerState).memory;

/** Closes a server, and fails unless its requests give all their memory back. */
export async function closeServer(server: Server): Promise<void> {
  await server.close();
  await until('the pools of the closed server to be empty', () => memoryOf(server).isEmpty);
}
