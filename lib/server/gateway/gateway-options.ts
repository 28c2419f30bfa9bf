import type { Socket } from 'node:net';
import type { Requests } from '../../node/api/requests.ts';
import type { OutputBudget } from '../connections/budget.ts';
import type { ReservedPlaces } from '../connections/reserved-places.ts';
import type { ServerLimits } from '../limits.ts';
import type { ClientTable } from '../overview/client-table.ts';
import type { Networks } from '../proxies.ts';
import type { RateLimits } from '../access/rate-limits.ts';
import type { ReloadOutcome } from '../server-options.ts';
import type { PageFile } from '../ui/page-files.ts';
import type { DoorCounts } from '../metrics/door-counts.ts';

/** The options of the HTTP gateway, which the server sets. */
export interface HttpGatewayOptions {
  readonly node: Requests;
  readonly limits: ServerLimits;
  /** While this budget is exceeded, requests are refused before they are carried out. */
  readonly output: OutputBudget;
  /** Counters for `GET /metrics`. */
  readonly door: DoorCounts;
  /** See `Server.reload`. */
  reload(): Promise<readonly ReloadOutcome[]>;
  readonly places: ReservedPlaces;
  readonly clients: ClientTable;
  readonly rates: RateLimits;
  /** Proxies that may name the client of a request; null if there are none. */
  readonly proxies: Networks | null;
  /** Whether a connection is plain although it must be encrypted. */
  mustEncrypt(socket: Socket): boolean;
  /** Whether a connection is plain and comes from another machine. */
  isExposed(socket: Socket): boolean;
  readonly listenHost: string;
  readonly allowedHosts: readonly string[];
  /** The files of the dashboard; null if it is switched off. */
  readonly page?: ReadonlyMap<string, PageFile> | null;
  /** Called after an error that is a bug in this program. */
  onFault(code: string, message: string): void;
}
