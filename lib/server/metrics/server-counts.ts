import { Kind, Status } from '../../../protocol/constants.ts';
import type { Requests } from '../../node/8-api/requests/requests.ts';
import type { ServedClients } from '../../node/8-api/telemetry/recorder.ts';
import type { DataType } from '../../operations/data-type.ts';
import type { Access } from '../access/access.ts';
import type { Route } from '../routes/http-routes.ts';
import { INTERNALS } from '../../node/8-api/requests/internals.ts';

/** The numbers that the server counts. */
export interface ServerCounts {
  /** @internal */
  readonly node?: Requests;
  readonly dataTypes: readonly DataType[];
  readonly totals: FrameTotals;
  readonly connections: {
    readonly binary: number;
    readonly http: number;
    readonly resp: number;
    readonly total: number;
  };
  readonly sockets: { readonly size: number; readonly limit: number };
  readonly memory: { readonly output: { readonly bytes: number }; readonly waiting: number };
  readonly httpTotals: HttpTotals;
  readonly access?: Pick<Access, 'anonymousUse' | 'identities' | 'fault'> | null;
  /** When the certificate for clients expires, in milliseconds since 1970; undefined without TLS. */
  readonly certificateValidTo?: number | undefined;
  readonly certificateOverdueAt?: number | undefined;
  readonly rates: { readonly limited: ReadonlyMap<string, number> };
}

/** Frames on all connections since the start: requests by kind, answers by status. */
export class FrameTotals {
  readonly kinds: Float64Array = new Float64Array(256);
  readonly statuses: Float64Array = new Float64Array(256);
  /** Requests that `--tls require` would have refused. */
  plain: number = 0;
}

/**
 * Statuses for which alerts are usually defined. Their counters exist from the start, because a counter that first
 * appears with the value 1 has no rate.
 */
const EXPECTED = [200, 500, 503, 504];

type HttpCount = [labels: { method: string; route: string; status: string }, count: number];

/** HTTP requests since the start, by method, route and status. */
export class HttpTotals {
  /** Requests that `--tls require` would have refused. */
  plain: number = 0;
  /** Reads and writes of data that were executed, and those that were not or whose outcome is unknown. */
  answered: number = 0;
  refused: number = 0;
  /** Open WebSockets of dashboards. */
  watchers: number = 0;
  /** Counters by route. A text made of all three labels would have to be hashed for each request. */
  readonly #routes = new Map<string, { readonly method: string; readonly status: number; count: number }[]>();

  /** Creates the counters for possible requests that have not come yet. */
  expect(routes: readonly Route[]): void {
    for (const { method, path } of routes) for (const status of EXPECTED) this.add(method, path, status, 0);
  }

  add(method: string, route: string, status: number, requests = 1): void {
    let counters = this.#routes.get(route);
    if (counters === undefined) this.#routes.set(route, (counters = []));
    const counter = counters.find((each) => each.status === status && each.method === method);
    if (counter === undefined) counters.push({ method, status, count: requests });
    else counter.count += requests;
  }

  /** Counts the answer to a read or write of data. */
  addData(status: number): void {
    // These statuses are regular answers: an item does not exist, or does not match a condition.
    if (status < 400 || status === 404 || status === 409 || status === 412) this.answered++;
    else this.refused++;
  }

  list(): HttpCount[] {
    return [...this.#routes].flatMap(([route, counters]) =>
      counters.map(({ method, status, count }): HttpCount => [
        { method, route, status: String(status) },
        count,
      ]),
    );
  }
}

/** Statuses from this one on mean that a request was not executed, or that its outcome is unknown. */
const FIRST_REFUSAL = 64;
/** Queries about the node are always answered at once, so they are not counted as answered requests. */
const ABOUT_THE_NODE = [Kind.ping, Kind.status, Kind.admin, Kind.login];

/** @internal Lets the node record the answers to its clients, and report when their certificate expires. */
export function reportClients(node: Requests, server: ServerCounts): void {
  const { telemetry } = node[INTERNALS];
  telemetry.recorder.clients = () => servedClients(server);
  telemetry.clientCertificateUntil = () => server.certificateValidTo;
}

/** Adds up the answers to clients since the start of the server. */
function servedClients({ connections, httpTotals, totals }: ServerCounts): ServedClients {
  let answered = httpTotals.answered;
  let refused = httpTotals.refused;
  for (const [status, count] of totals.statuses.entries())
    if (status < FIRST_REFUSAL) answered += count;
    // `notYet` is not counted, because one refusal can cause it for thousands of later commands.
    else if (status !== Status.notYet) refused += count;
  for (const kind of ABOUT_THE_NODE) answered -= totals.kinds[kind]!;
  return { answered, refused, connections: connections.total };
}
