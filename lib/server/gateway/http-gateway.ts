import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { clearTimeout, setTimeout } from 'node:timers';
import { setImmediate } from 'node:timers/promises';
import { Client } from '../../client/index.ts';
import { refuseRequest } from '../access/http-access.ts';
import type { Pass } from '../access/pass.ts';
import { errorReply, failureReply, rawReply, type SendLast } from '../http/http-reply.ts';
import { toOriginForm } from '../http/http-request.ts';
import type { Route } from '../http/http-routes.ts';
import { OverviewFeed, overviewRoutes } from '../overview/overview-feed.ts';
import { clientOf } from '../proxies.ts';
import { pageFileRoutes } from '../ui/page-routes.ts';
import { sessionRoutes } from '../ui/session-routes.ts';
import { dataFeeds, dataRoutes } from '../data-routes/data-routes.ts';
import type { HttpGatewayOptions } from './gateway-options.ts';
import { headRefusal } from './http-defence.ts';
import { HttpConnections } from './http-connections.ts';
import { Pipelines } from './http-pipelines.ts';
import { createHttpServer } from './http-server.ts';
import { createRouter } from './http-router.ts';
import { LIVE_PATH, LiveStream, loadWebSockets } from './live-stream.ts';
import { loadPrometheus, metricsRoute, nodeRoutes } from './node-routes.ts';
import { noPlace, ReplySender, RequestAnswerer } from './request-answerer.ts';
import { adminRoutes, backupRoute, reloadRoute } from './admin-routes.ts';

/**
 * Loads the modules that only some requests need. Each of them blocks the node for some 40 ms, so other work gets its
 * turn in between.
 */
export async function loadRest(): Promise<void> {
  for (const load of [loadPrometheus, loadWebSockets]) {
    // The request that needs the module gets the same error and reports it.
    await load().catch(() => undefined);
    await setImmediate();
  }
}

/** HTTP for a server that owns the listening socket. */
export interface HttpGateway {
  /**
   * Serves a connection whose first bytes have been put back into the socket.
   *
   * @param pass the identity of the connection, which the gateway closes; null if identities are not checked
   */
  open(socket: Socket, pass?: Pass | null): void;
  /** Answers the requests in progress and closes. */
  close(): Promise<void>;
}

/** The largest size of a request besides its value: frame header, command, name and key. */
const FRAME_OVERHEAD_BYTES = 2_048;

/**
 * Creates the gateway. A request goes from Node's server to the pipeline of its connection, then to the router, and from
 * there to `RequestAnswerer`.
 */
export function createHttpGateway(options: HttpGatewayOptions): HttpGateway {
  const { node, limits, places } = options;
  const totals = options.door.httpTotals;
  // This client has a session of its own. So if the leader changes in the middle of a request, the command is retried
  // within the request's time and still runs only once.
  const client = Client.local(node, {});
  const connections = new HttpConnections(options);
  const refuseHead = headRefusal(options);
  const maxBodyBytes = Math.max(1, node.maxFrameBytes - FRAME_OVERHEAD_BYTES);
  const sendLast: SendLast = (socket, reply) => pipelines.of(socket).fail(rawReply(reply));
  const replies = new ReplySender(connections, sendLast);
  const { answer } = new RequestAnswerer(options, { connections, refuseHead, replies, maxBodyBytes });

  const feed = node.telemetry === undefined ? null : new OverviewFeed(node, node.telemetry, options.clients);
  const routes = allRoutes(options, client, feed, connections);
  totals.expect(routes);
  const pipelines = new Pipelines(createRouter(routes, answer), limits);
  const server = createHttpServer(limits, maxBodyBytes, pipelines);
  const live = new LiveStream({
    node,
    sendLast,
    overview: feed,
    machineFeeds: dataFeeds(node, client),
    totals,
  });

  const upgrade = async (incoming: IncomingMessage, head: Buffer): Promise<void> => {
    const { socket, headers } = incoming;
    const { pass, address } = connections.of(socket);
    if (pass !== null && options.proxies !== null) pass.address = clientOf(address, headers, options.proxies);
    let refused =
      pass && (await refuseRequest(pass, headers, 'read', `GET ${LIVE_PATH}`).catch(failureReply));
    refused ??= places.has(socket) ? noPlace() : refuseHead(incoming, LIVE_PATH);
    if (refused === null) live.upgrade(incoming, socket, head, pass);
    else sendLast(socket, refused);
  };
  // A connection becomes a WebSocket once its earlier requests have been answered.
  server.on('upgrade', (incoming: IncomingMessage, socket, head: Buffer) => {
    toOriginForm(incoming);
    pipelines.of(socket).handOver(() => void upgrade(incoming, head));
  });
  return {
    open: (socket, pass = null) => {
      connections.add(socket, pass);
      server.emit('connection', socket);
    },
    close: async () => {
      replies.close();
      // This server never listened itself; close() reports that as an error, which does not matter here.
      server.close(() => {});
      server.closeIdleConnections();
      live.close();
      // If the cluster has lost its majority, no answer will come. Waiting clients get an error while there is still
      // time.
      const giveUp = setTimeout(() => void client.close(), limits.closeGraceMs / 2);
      await connections.closed();
      clearTimeout(giveUp);
      await client.close();
    },
  };
}

type RoutesOptions = Pick<HttpGatewayOptions, 'node' | 'page' | 'door' | 'reload' | 'onFault'>;

/**
 * Returns all routes of a node.
 *
 * @param client one of the node's own clients
 * @param feed creates the overview; null if this node has none
 */
function allRoutes(
  { node, page = null, door, reload, onFault }: RoutesOptions,
  client: Client,
  feed: OverviewFeed | null,
  connections: HttpConnections,
): Route[] {
  const dashboard =
    page === null
      ? []
      : [...sessionRoutes(({ socket }) => connections.of(socket).pass ?? undefined), ...pageFileRoutes(page)];
  const data = dataRoutes(node, client);
  return [
    ...nodeRoutes(node, data, page !== null),
    ...dashboard,
    ...data,
    ...adminRoutes(client.admin),
    ...overviewRoutes(feed),
    reloadRoute(() => reload()),
    backupRoute(node),
    metricsRoute(node, door, (why) => onFault('BAD_COUNT', why)),
    { method: 'GET', path: LIVE_PATH, right: 'read', handle: () => NO_UPGRADE },
  ];
}

const NO_UPGRADE = errorReply(426, 'UNSUPPORTED', 'this is a WebSocket', 'not_applied', {
  upgrade: 'websocket',
});
