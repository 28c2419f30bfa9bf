import { performance } from 'node:perf_hooks';
import type { Caller } from '../access/caller.ts';
import type { AuthContext } from '../access/auth-context.ts';
import type { OverviewClient, OverviewClients } from './overview.ts';

export type ListedCaller = Pick<Caller, 'name' | 'via'>;

/** The part of an open connection that the overview needs. */
export interface ListedConnection {
  /** Null if identities are not checked. Changes with a login, and behind a proxy with each request. */
  readonly caller: ListedCaller | null;
  /** Without the port. Behind a proxy it changes, too. */
  readonly address: string;
  readonly protocol: 'binary' | 'http' | 'resp';
  readonly isEncrypted: boolean;
  /** Number of requests so far. */
  readonly requests: number;
  /** Returns whether the client had to wait since the last call. */
  resetHeldBack(): boolean;
}

/** All connections from one address with one name. */
interface ListedClient {
  readonly key: string;
  readonly caller: ListedCaller | null;
  readonly address: string;
  readonly protocol: ListedConnection['protocol'];
  readonly isEncrypted: boolean;
  connections: number;
  /** Number of requests since the last call of `look`. */
  requests: number;
  heldBack: boolean;
}

/** The client for which a connection is counted, and its number of requests at the last call of `look`. */
interface Counted {
  client: ListedClient;
  caller: ListedCaller | null;
  address: string;
  seen: number;
}

const MOST_LISTED = 100;
/** Maximum number of clients that are kept until the next call of `look` although their connections have closed. */
const MAX_GONE = 10_000;
/** After this time without a call of `look`, requests are no longer counted. */
const WATCHED_MS = 10_000;

/**
 * The clients of a server, with the number of their requests since the last call of `look`. If nobody looks
 * at the overview, the table only records who is connected. There may be tens of thousands of connections, so
 * each connection refers to its client, and `look` compares no names. Regrouping them at each call would need
 * less code, but takes ten times as long, every second, on the thread that serves them.
 */
export class ClientTable {
  readonly #now: () => number;
  readonly #open = new Map<ListedConnection, Counted>();
  readonly #clients = new Map<string, ListedClient>();
  #gone = 0;
  #lookedMs = -Infinity;

  constructor(now: () => number = () => performance.now()) {
    this.#now = now;
  }

  /** Whether requests are being counted. */
  get isWatched(): boolean {
    return this.#now() - this.#lookedMs < WATCHED_MS;
  }

  opened(connection: ListedConnection): void {
    const { caller, address } = connection;
    this.#open.set(connection, { client: this.#join(connection), caller, address, seen: 0 });
  }

  closed(connection: ListedConnection): void {
    const counted = this.#open.get(connection);
    if (counted === undefined) return;
    this.#follow(connection, counted);
    this.#open.delete(connection);
    this.#leave(counted.client, this.isWatched && this.#gone < MAX_GONE);
  }

  /** Starts to count requests. */
  watch(): void {
    for (const [connection, counted] of this.#open) counted.seen = connection.requests;
    this.#begin();
  }

  /** Returns the connected clients, and the number of their requests since the last call. */
  look(): OverviewClients {
    let [tls, anonymous] = [0, 0];
    for (const [connection, counted] of this.#open) {
      this.#follow(connection, counted);
      if (connection.isEncrypted) tls++;
      if (counted.caller === null || counted.caller.via === 'none') anonymous++;
    }
    const seconds = Math.max(0.001, (this.#now() - this.#lookedMs) / 1000);
    const busiest = largest(this.#clients.values(), MOST_LISTED).map((client) => describe(client, seconds));
    const more = this.#clients.size - busiest.length;
    this.#begin();
    return { plain: this.#open.size - tls, tls, anonymous, busiest, more };
  }

  #begin(): void {
    this.#lookedMs = this.#now();
    this.#gone = 0;
    for (const client of this.#clients.values()) {
      client.requests = 0;
      client.heldBack = false;
      if (client.connections === 0) this.#clients.delete(client.key);
    }
  }

  /** Counts a connection's requests since the last call of `look` for its current client. */
  #follow(connection: ListedConnection, counted: Counted): void {
    const { address, caller, requests } = connection;
    if (caller !== counted.caller || address !== counted.address) {
      this.#leave(counted.client, false);
      counted.client = this.#join(connection);
      counted.caller = caller;
      counted.address = address;
    }
    counted.client.requests += requests - counted.seen;
    counted.seen = requests;
    if (connection.resetHeldBack()) counted.client.heldBack = true;
  }

  #join({ address, caller, isEncrypted, protocol }: ListedConnection): ListedClient {
    const key = `${address} ${protocol} ${isEncrypted} ${caller?.via} ${caller?.name}`;
    let client = this.#clients.get(key);
    if (client === undefined) {
      client = { key, caller, address, protocol, isEncrypted, connections: 0, requests: 0, heldBack: false };
      this.#clients.set(key, client);
    }
    client.connections++;
    return client;
  }

  /**
   * @param isKept whether the next call of `look` must report the client's requests, even if this was its last
   * connection
   */
  #leave(client: ListedClient, isKept: boolean): void {
    client.connections--;
    if (client.connections > 0) return;
    if (isKept) this.#gone++;
    else this.#clients.delete(client.key);
  }
}

/** Returns the busiest clients, without sorting them all: there may be tens of thousands. */
function largest(clients: Iterable<ListedClient>, most: number): ListedClient[] {
  const found: ListedClient[] = [];
  for (const client of clients) {
    if (found.length === most && !isBusier(client, found.at(-1)!)) continue;
    if (found.length === most) found.pop();
    let at = found.length;
    while (at > 0 && isBusier(client, found[at - 1]!)) at--;
    found.splice(at, 0, client);
  }
  return found;
}

function isBusier(a: ListedClient, b: ListedClient): boolean {
  return a.requests > b.requests || (a.requests === b.requests && a.connections > b.connections);
}

function describe(client: ListedClient, seconds: number): OverviewClient {
  const { address, caller, connections, heldBack, isEncrypted, protocol, requests } = client;
  return {
    identity: caller?.name ?? null,
    address,
    protocol,
    via: caller?.via ?? 'none',
    tls: isEncrypted,
    connections,
    perSecond: Math.round((requests / seconds) * 10) / 10,
    heldBack,
  };
}

/** Returns the caller of a connection; null if identities are not checked. */
export function listedCaller(auth: AuthContext | null): ListedCaller | null {
  return auth === null || auth.isOpen ? null : auth.caller;
}
