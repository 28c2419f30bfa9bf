import type { Client } from '../../client/client.ts';
import { type Holdings, holds } from '../../machine/holdings.ts';
import type { Requests } from '../../node/8-api/requests/requests.ts';
import type { DataType } from '../../operations/data-type.ts';
import { MachineCalls } from '../../operations/machine-calls.ts';
import { errorReply } from './http-reply.ts';
import type { Route } from './http-routes.ts';
import { operationRoutes } from './operation-routes.ts';

/** The messages of a WebSocket, until the signal aborts. */
export type LiveMessages = (signal: AbortSignal) => AsyncIterable<Uint8Array>;

/** What HTTP does for a data type beyond its table. */
export interface HttpExtension {
  /** Returns all its routes. Default: `operationRoutes` of its table. */
  readonly routes?: () => Route[];
  /** Returns the messages for `/v1/live`; null if the query asks for nothing of this data type. */
  readonly live?: (client: Client, query: URLSearchParams, node: Requests) => LiveMessages | null;
}

/** @internal Whether a node serves a data type. One with a `send` of its own needs no machine. */
export function isServed(machine: Holdings, { name, send }: DataType): boolean {
  return send !== undefined || holds(machine, name) === true;
}

/**
 * Returns the routes of data types. Those of a type that the machine does not hold refuse every request: otherwise it would
 * get commands that mean something else to it, or nothing.
 */
export function dataRoutes(machine: Holdings, extensions: ReadonlyMap<DataType, HttpExtension>): Route[] {
  return [...extensions].flatMap(([type, extension]) => {
    const routes = extension.routes?.() ?? operationRoutes(type.table?.operations ?? {});
    if (isServed(machine, type)) return routes.map((route): Route => ({ ...route, reaches: 'data' }));
    const why =
      `this node runs the machine "${machine.name}", which does not serve the HTTP routes ` +
      `for ${type.name}: use POST /v1/machine/send/NAME and /v1/machine/ask/NAME for that state machine`;
    return routes.map((route) => ({ ...route, handle: () => errorReply(400, 'UNSUPPORTED', why) }));
  });
}

/** Returns the routes for the commands and queries of a custom state machine. */
export function machineRoutes(): Route[] {
  return operationRoutes(MachineCalls).map((route) => ({ ...route, reaches: 'data' }));
}
