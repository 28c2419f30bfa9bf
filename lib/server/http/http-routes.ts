import type { Right } from '../../../protocol/constants.ts';
import type { Client } from '../../client/index.ts';
import type { Requests } from '../../node/api/requests.ts';
import { errorReply, type Reply } from './http-reply.ts';
import type { Request } from './http-request.ts';
import type { LiveFeed } from './live-feed.ts';

/** A method and a path in Hono's notation, and the function that handles their requests. */
export interface Route {
  readonly method: 'GET' | 'POST' | 'PUT' | 'DELETE';
  readonly path: string;
  /** The right that a caller needs; null if the route is open to everybody. */
  readonly right: Right | null;
  /**
   * Set if a reply may take so long that its caller can lose the right in the meantime. The connection is then closed.
   */
  readonly lasts?: boolean;
  handle(request: Request): Reply | Promise<Reply>;
}

/** Returns the method and path as they appear in the audit log: `GET /v1/status`. */
export function titleOf({ method, path }: Route): string {
  return `${method} ${path}`;
}

/** Returns a path as the documents write it: `/v1/maps/NAME/KEY` for `/v1/maps/:name/:key{.+}`. */
export function shownPath(path: string): string {
  return path.replace(/:(\w+)(\{[^}]*\})?/g, (_, name: string) => name.toUpperCase());
}

/** Methods that any path may accept. */
export const METHODS: readonly string[] = ['GET', 'HEAD', 'POST', 'PUT', 'DELETE', 'OPTIONS'];

/** The HTTP interface of a state machine: its routes, and its part of the help page at `GET /`. */
export interface MachineRoutes {
  /** The `name` of a machine that supports these routes, even if it does not list what it keeps. */
  readonly machine: string;
  /**
   * A plural noun for the subject of these routes: `stacks`. The routes are available for every machine that keeps them
   * (`keeps`).
   */
  readonly keeps: string;
  /** Example commands, one per line. `address` is the address at which the caller reaches the node. */
  examples(address: string): readonly string[];
  /** Creates the routes; `client` is one of the node's own clients. */
  routes(client: Client): readonly Route[];
  /** Returns the data that can be followed over `/v1/live`, if there is any. */
  feed?(client: Client): LiveFeed;
}

function keepsFor(node: Requests, { machine, keeps }: MachineRoutes): boolean {
  return node.status().machine === machine || node.keeps?.includes(keeps) === true;
}

/** The feeds of those machines in `list` that `node` runs. */
export function feedsOfMachines(list: readonly MachineRoutes[], node: Requests, client: Client): LiveFeed[] {
  return list.flatMap((machine) => (machine.feed && keepsFor(node, machine) ? [machine.feed(client)] : []));
}

/**
 * The routes of all machines in `list`. Routes of a machine that `node` does not run refuse every request: otherwise
 * the node's machine would get commands that mean something else to it, or nothing.
 */
export function routesOfMachines(list: readonly MachineRoutes[], node: Requests, client: Client): Route[] {
  const running = node.status().machine;
  return list.flatMap((machine) => {
    const routes = machine.routes(client);
    if (keepsFor(node, machine)) return routes;
    const why = `this node runs the machine "${running}", and these paths are for ${machine.keeps}: use a client`;
    return routes.map((route) => ({ ...route, handle: () => errorReply(400, 'UNSUPPORTED', why) }));
  });
}
