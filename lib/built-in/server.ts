import { checkServerOptions, type ServerOptions } from '../server/server-options.ts';
import { openServer, type Server } from '../server/server.ts';
import { BUILT_IN } from './data-types.ts';
import { PROTOCOL_IMPORTS } from './protocol-imports.ts';
import { START_SERVER } from './thread/thread-server.ts';

/**
 * Opens a node's client port. It serves the binary protocol, HTTP and RESP on one port and distinguishes them by the first
 * bytes. The server of a node with `thread: true` runs in that thread.
 *
 * @throws CordwoodError `ADDRESS_IN_USE`, `BAD_OPTION`
 * @example
 * const node = await RaftNode.start({ ... });
 * await using server = await startServer({ node, listen: { port: 12380 } });
 * console.log(`http://${server.address}/`);
 */
export async function startServer(options: ServerOptions): Promise<Server> {
  checkServerOptions(options);
  const node: ServerOptions['node'] & { [START_SERVER]?(options: object): Promise<Server> } = options.node;
  return node[START_SERVER]?.(options) ?? openServer(options, BUILT_IN, PROTOCOL_IMPORTS);
}

/** @internal For the command, which shares its file descriptors with no program, and so can load HTTP and RESP later. */
export function startOwnServer(options: ServerOptions): Promise<Server> {
  return openServer(options, BUILT_IN, PROTOCOL_IMPORTS, { loadsLater: true });
}
