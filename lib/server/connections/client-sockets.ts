import type { Socket } from 'node:net';
import { networkOf } from '../../../protocol/address.ts';
import { type Finding, warning } from '../../util/finding.ts';
import { maxOpenFiles, morePageFiles } from '../../util/open-files.ts';
import type { ServerLog } from '../server-log.ts';
import type { ServerLimits } from '../limits.ts';
import { remoteOf } from '../proxies.ts';
import { ReservedPlaces } from './reserved-places.ts';

/** Connections accepted beyond the limit, so that an operator can still reach the node. */
const RESERVED = 32;
/** Share of the connections that is kept for clients with the permission `admin`, where identities are checked. */
const SHARE_FOR_ADMINS = 0.1;
/** Number of files reserved for the node: its log, its peers, its threads, and other code in the process. */
const KEPT_FOR_NODE = 256;

/** All open client connections of all protocols, and the limits on their number. */
export class ClientSockets {
  readonly places: ReservedPlaces;
  readonly #limits: ServerLimits;
  readonly #log: ServerLog;
  readonly #maxClients: number;
  /** Says so if the system allows fewer connections than the limits do. */
  readonly #setupFindings: Finding[] = [];
  readonly #placesForAdmins: number;
  readonly #open = new Set<Socket>();
  /** Number of open connections for each address; for IPv6, for each /64 network. */
  readonly #perNetwork = new Map<string, number>();
  /** Called whenever no connection is left. */
  #lastClosed: () => void = () => {};

  /** @param knowsAdmins whether some connections are kept for clients that have the permission `admin` */
  constructor(limits: ServerLimits, log: ServerLog, knowsAdmins: boolean) {
    this.#limits = limits;
    this.#log = log;
    this.#maxClients = this.#maxConnections();
    this.#placesForAdmins =
      knowsAdmins && this.#maxClients < Infinity ? Math.floor(this.#maxClients * SHARE_FOR_ADMINS) : 0;
    this.places = new ReservedPlaces(RESERVED, limits.handshakeTimeoutMs, this.#placesForAdmins);
  }

  get size(): number {
    return this.#open.size;
  }

  /**
   * From this many open connections on, a further client gets only answers about the node and the cluster.
   */
  get limit(): number {
    return this.#maxClients - this.#placesForAdmins;
  }

  get findings(): Finding[] {
    const { size, limit } = this;
    if (size < limit) return this.#setupFindings;
    const message = `this node has reached its limit of ${limit} client connections, and refuses the requests of further clients`;
    const data = { connections: size, limit };
    return [...this.#setupFindings, warning('clients', 'CONNECTIONS_FULL', message, { data })];
  }

  /** The number of connections that the listener may accept. */
  get maxAccepted(): number {
    // A reserved connection that is closed to make room for another one still exists for a moment.
    return this.#maxClients + 2 * RESERVED;
  }

  /**
   * Counts a connection for its address until it closes. If there are too many from that address, closes it and returns
   * false.
   */
  admitFrom(socket: Socket): boolean {
    const { address: remote } = remoteOf(socket);
    const network = networkOf(remote);
    const open = (this.#perNetwork.get(network) ?? 0) + 1;
    if (open > this.#limits.maxConnectionsPerAddress) {
      socket.destroy();
      this.#log.warn(
        'drop',
        { remote },
        'too many connections from one address: a new connection was closed',
      );
      return false;
    }
    this.#perNetwork.set(network, open);
    socket.on('close', () => {
      const left = this.#perNetwork.get(network)! - 1;
      if (left === 0) this.#perNetwork.delete(network);
      else this.#perNetwork.set(network, left);
    });
    return true;
  }

  /** Counts a connection until it closes. */
  admit(socket: Socket): void {
    if (this.#open.size >= this.limit) {
      this.places.add(socket);
      this.#log.warn(
        'full',
        {},
        'too many connections: additional connections can only request node and cluster status',
      );
    }
    this.#open.add(socket);
    socket.on('close', () => {
      this.#open.delete(socket);
      if (this.#open.size === 0) this.#lastClosed();
      this.places.left(socket);
    });
  }

  /** Resolves when every connection has closed. Call it only once. */
  async closed(): Promise<void> {
    if (this.#open.size > 0) await new Promise<void>((resolve) => (this.#lastClosed = resolve));
  }

  /** Whether a client has yet to receive a reply that only this process has. */
  get hasUnsentOutput(): boolean {
    return [...this.#open].some(({ writableLength }) => writableLength > 0);
  }

  destroyAll(): void {
    for (const socket of this.#open) socket.destroy();
  }

  /**
   * The limit stays below the process's limit on open files: if clients used up all of them, the log could not open its
   * next file.
   */
  #maxConnections(): number {
    const openFiles = maxOpenFiles();
    const all = openFiles - Math.min(KEPT_FOR_NODE, Math.floor(openFiles / 2)) - morePageFiles(openFiles);
    const room = all - Math.min(2 * RESERVED, Math.floor(all / 2));
    const { maxConnections } = this.#limits;
    if (room >= maxConnections) return maxConnections;
    const message =
      `accepts at most ${room} client connections, because the process may open only ` +
      `${openFiles} files and sockets: raise the limit (ulimit -n) to allow more`;
    this.#log.warn('open files', { room, openFiles }, message);
    this.#setupFindings.push({
      topic: 'clients',
      code: 'SETUP',
      severity: 'info',
      message: `this node ${message}`,
    });
    return room;
  }
}
