import { Merged } from '../../../protocol/machines/merged.ts';
import type { Client } from '../../client/index.ts';
import { errorReply } from '../http/http-reply.ts';
import type { Route } from '../http/http-routes.ts';
import { routesOfMachines } from '../http/machine-routes.ts';
import { operationRoutes } from '../http/operation-routes.ts';
import type { OverviewFeed } from '../overview/overview-feed.ts';
import { overviewRoutes } from '../overview/overview-routes.ts';
import { pageFileRoutes } from '../ui/page-routes.ts';
import { sessionRoutes } from '../ui/session-routes.ts';
import { adminRoutes, reloadRoute } from './admin-routes.ts';
import { backupRoute } from './backup-route.ts';
import type { HttpGatewayOptions } from './gateway-options.ts';
import type { HttpConnections } from './http-connections.ts';
import { LIVE_PATH } from './live-stream.ts';
import { metricsRoute } from './metrics-route.ts';
import { nodeRoutes } from './node-routes.ts';

type RoutesOptions = Pick<HttpGatewayOptions, 'node' | 'machines' | 'page' | 'door' | 'reload' | 'onFault'>;

/**
 * Returns all routes of a node.
 *
 * @param client one of the node's own clients
 * @param feed creates the overview; null if this node has none
 */
export function allRoutes(
  { node, machines, page = null, door, reload, onFault }: RoutesOptions,
  client: Client,
  feed: OverviewFeed | null,
  connections: HttpConnections,
): Route[] {
  const dashboard =
    page === null
      ? []
      : [...sessionRoutes(({ socket }) => connections.of(socket).pass ?? undefined), ...pageFileRoutes(page)];
  const data = [...routesOfMachines(machines, node, client), ...operationRoutes(client, Merged)];
  return [
    ...nodeRoutes(node, machines, data, page !== null),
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
