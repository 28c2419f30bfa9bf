import type { IncomingMessage, Server } from 'node:http';
import type { Socket } from 'node:net';
import type { ServerState } from '../connections/server-state.ts';
import { dataRoutes, type HttpExtension, isServed, machineRoutes } from '../routes/data-routes.ts';
import { OverviewFeed, overviewRoutes } from '../overview/overview-feed.ts';
import type { PageFile } from '../ui/page-files.ts';
import { pageFileRoutes } from '../ui/page-routes.ts';
import { sessionRoutes } from '../ui/session-routes.ts';
import { adminRoutes, backupRoute, reloadRoute } from './admin-routes.ts';
import { connectionOf, HttpConnection } from './http-connection.ts';
import { defencePolicy, unknownHostName } from './http-defence.ts';
import { createHttpServer } from './http-server.ts';
import { LIVE_ROUTE, LiveStream, loadWebSockets } from './live-stream.ts';
import { logRoute } from './log-route.ts';
import { loadPrometheus, metricsRoute, nodeRoutes } from './node-routes.ts';
import { RequestAnswerer } from './request-answerer.ts';
import type { DataType } from '../../operations/data-type.ts';
import { SharedClients } from '../shared-clients.ts';
import { INTERNALS } from '../../node/8-api/requests/internals.ts';

/** Loads the modules that only some requests need. Each of them blocks the node for a while, so a `pause` follows it. */
export async function loadRest(pause?: () => Promise<void>): Promise<void> {
  for (const load of [loadPrometheus, loadWebSockets]) {
    // The request that needs the module gets the same error and reports it.
    await load().catch(() => undefined);
    await pause?.();
  }
}

/** HTTP on the client port. A request goes from Node's server to its `HttpConnection`, and from there to `RequestAnswerer`. */
export class HttpGateway {
  /** The clients that execute the requests for data. The server closes them. */
  readonly clients: SharedClients;
  readonly #server: ServerState;
  readonly #answerer: RequestAnswerer;
  readonly #live: LiveStream;
  readonly #http: Server;

  /** @param page the files of the dashboard */
  constructor(
    server: ServerState,
    extensions: ReadonlyMap<DataType, HttpExtension>,
    page: ReadonlyMap<string, PageFile>,
  ) {
    const { node, log, options } = server;
    const clients = new SharedClients(node);
    const overview = new OverviewFeed(node, node[INTERNALS].telemetry, server.clients);
    const machine = node[INTERNALS].holdings;
    const data = [...dataRoutes(machine, extensions), ...machineRoutes()];
    const served = server.dataTypes.filter((type) => isServed(machine, type));
    const policy = defencePolicy(options.listen.host, options.allowedHosts);
    const sessions = sessionRoutes(
      ({ socket }) => connectionOf(socket).auth ?? undefined,
      ({ headers }) => unknownHostName(headers, policy),
    );
    const dashboard = options.ui === false ? [] : [...sessions, ...pageFileRoutes(page, server.node)];
    const routes = [
      ...nodeRoutes(node, { routes: data, types: server.dataTypes }, dashboard.length > 0),
      ...dashboard,
      ...data,
      ...adminRoutes(clients.unconfined.admin),
      ...overviewRoutes(overview),
      reloadRoute(() => server.reload()),
      backupRoute(node),
      logRoute(server),
      metricsRoute(node, server, (why) => log.warn('http BAD_COUNT', { code: 'BAD_COUNT' }, why)),
      LIVE_ROUTE,
    ];
    server.httpTotals.expect(routes);
    this.clients = clients;
    this.#server = server;
    this.#answerer = new RequestAnswerer(server, routes, clients);
    this.#live = new LiveStream(
      server,
      overview,
      clients,
      served.flatMap((type) => extensions.get(type)?.live ?? []),
    );
    this.#http = createHttpServer(server.limits, this.#answerer.maxBodyBytes);
    // A connection becomes a WebSocket once its earlier requests have been answered.
    this.#http.on('upgrade', (incoming: IncomingMessage, socket, head: Buffer) =>
      connectionOf(socket).handOver(() => void this.#upgrade(incoming, head)),
    );
  }

  /** Serves a paused connection whose first bytes have been put back into the socket. */
  open(socket: Socket): void {
    const server = this.#server;
    this.#http.emit('connection', socket);
    server.list(
      socket,
      new HttpConnection(server, socket, (exchange) => void this.#answerer.answer(exchange)),
    );
    socket.resume();
  }

  /** See `RequestAnswerer.refuseData`. */
  refuseData(): void {
    this.#answerer.refuseData();
  }

  /** Closes each connection once its requests in progress have been answered. */
  close(): void {
    this.#answerer.close();
    // This server never listened itself; close() reports that as an error, which does not matter here.
    this.#http.close(() => {});
    this.#http.closeIdleConnections();
    this.#live.close();
  }

  async #upgrade(incoming: IncomingMessage, head: Buffer): Promise<void> {
    const connection = connectionOf(incoming.socket);
    const refused = await this.#answerer.refuseUpgrade(connection, incoming, LIVE_ROUTE);
    if (refused === null) this.#live.upgrade(incoming, incoming.socket, head, connection.auth);
    else connection.fail(refused);
  }
}
