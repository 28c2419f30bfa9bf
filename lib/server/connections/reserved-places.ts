import type { Socket } from 'node:net';
import { clearInterval, setInterval } from 'node:timers';
import type { AuthContext } from '../access/auth-context.ts';

/** The text with which the requests of an overflow connection are refused. */
export const FULL =
  'this node has reached its limit of client connections: use another node, or try again later';

/** HTTP paths that overflow connections may request. */
const PATHS =
  /^\/(ui(\/.*)?|healthz|readyz|metrics|v1\/(status|members|explain|overview(\/history)?|admin\/.+))$/;

interface Overflow {
  /** Whether one of its permitted requests is being answered. */
  isBusy: () => boolean;
  /** Closes the connection as soon as possible. */
  leave: () => void;
  isLeaving: boolean;
  readonly timer: NodeJS.Timeout;
}

/**
 * Reserved places beyond the connection limit. Only the first request shows the purpose of a connection, so a few more
 * are accepted as overflow connections, and get answers about health, metrics and the cluster: a full node can still be
 * inspected and managed. All their other requests are refused. When a regular client leaves, the oldest of them takes
 * its place.
 */
export class ReservedPlaces {
  readonly #places: number;
  readonly #idleMs: number;
  readonly #placesForAdmins: number;
  /** Clients that have such a place. */
  readonly #admins = new Set<Socket>();
  /** Overflow connections in order of arrival, oldest first. */
  readonly #overflow = new Map<Socket, Overflow>();
  /** The accepted connection under each encrypted one. */
  readonly #accepted = new WeakMap<Socket, Socket>();

  /**
   * @param idleMs an overflow connection without requests must leave after this time
   * @param placesForAdmins how many regular connections are reserved for clients with the permission `admin`
   */
  constructor(places: number, idleMs: number, placesForAdmins = 0) {
    this.#places = places;
    this.#idleMs = idleMs;
    this.#placesForAdmins = placesForAdmins;
  }

  /**
   * Makes an overflow connection a regular one if its client has the permission `admin`, unless all places that are
   * reserved for such clients are taken. Half of them also go to users with few connections, so that one app which leaks
   * connections does not lock out the others.
   */
  letIn(socket: Socket, auth: Pick<AuthContext, 'may' | 'hasFewConnections'> | null): void {
    if (auth === null || !this.has(socket)) return;
    const share = auth.may('admin') ? 1 : auth.hasFewConnections ? 0.5 : 0;
    if (this.#admins.size >= Math.floor(share * this.#placesForAdmins)) return;
    const accepted = this.#accepted.get(socket) ?? socket;
    this.#remove(accepted);
    this.#admins.add(accepted);
  }

  /** Adds a connection. If all places are taken, the oldest one without a request leaves; that may be this one. */
  add(socket: Socket): void {
    const timer = setInterval(() => {
      if (!connection.isBusy()) dismiss(connection);
    }, this.#idleMs).unref();
    const connection: Overflow = {
      isBusy: () => false,
      leave: () => socket.destroy(),
      isLeaving: false,
      timer,
    };
    this.#overflow.set(socket, connection);
    const staying = [...this.#overflow.values()].filter(({ isLeaving }) => !isLeaving);
    if (staying.length > this.#places) dismiss(staying.find(({ isBusy }) => !isBusy())!);
  }

  /** From now on, `encrypted` represents the accepted connection under it. */
  encrypted(encrypted: Socket, accepted: Socket): void {
    if (this.#overflow.has(accepted)) this.#accepted.set(encrypted, accepted);
  }

  /**
   * Called once the connection's protocol is known. Sets the functions that tell whether it is being answered, and that
   * close it.
   */
  watch(socket: Socket, isBusy: () => boolean, leave?: () => void): void {
    const connection = this.#overflow.get(this.#accepted.get(socket) ?? socket);
    if (connection === undefined) return;
    connection.isBusy = isBusy;
    if (leave !== undefined) connection.leave = leave;
  }

  has(socket: Socket): boolean {
    return this.#overflow.size > 0 && this.#overflow.has(this.#accepted.get(socket) ?? socket);
  }

  /** Whether an overflow connection may request this path. */
  isOpenFor(path: string): boolean {
    return PATHS.test(path);
  }

  /** Called when a connection has closed. If it had a regular place, the oldest overflow connection takes it. */
  left(socket: Socket): void {
    if (this.#admins.delete(socket) || this.#remove(socket)) return;
    for (const [oldest, { isLeaving }] of this.#overflow) {
      if (isLeaving) continue;
      this.#remove(oldest);
      return;
    }
  }

  #remove(socket: Socket): boolean {
    clearInterval(this.#overflow.get(socket)?.timer);
    return this.#overflow.delete(socket);
  }
}

function dismiss(connection: Overflow): void {
  if (connection.isLeaving) return;
  connection.isLeaving = true;
  connection.leave();
}
