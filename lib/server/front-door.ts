import type { AddressInfo, Server as NetServer, Socket } from 'node:net';
import { performance } from 'node:perf_hooks';
import { clearTimeout, setTimeout } from 'node:timers';
import type { Client } from '../client/index.ts';
import type { Requests } from '../node/api/requests.ts';
import {
  aboutCertificates,
  aboutClientName,
  aboutOpenClientPort,
  logDaily,
} from '../node/peers/security-findings.ts';
import { listenPatiently } from '../transport/listen-patiently.ts';
import { isEncrypted } from '../transport/tls/tls-acceptor.ts';
import { eventChannel } from '../util/diagnostics.ts';
import type { Finding } from '../util/finding.ts';
import { Access } from './access/access.ts';
import { rateOf } from './access/caller.ts';
import type { Pass } from './access/pass.ts';
import { RateLimits } from './access/rate-limits.ts';
import { Arrivals } from './arrivals/arrivals.ts';
import { ServerTls } from './arrivals/server-tls.ts';
import { withoutEmptyLine } from './arrivals/sniff.ts';
import { BinaryConnection } from './connections/binary-connection.ts';
import { Budget, OutputBudget } from './connections/budget.ts';
import { ClientSockets } from './connections/client-sockets.ts';
import type { Connection, ConnectionDoor } from './connections/connection.ts';
import { ReadTurns, RoundQueue } from './connections/read-turns.ts';
import type { ReservedPlaces } from './connections/reserved-places.ts';
import { DoorLog } from './door-log.ts';
import { LazyGateway, loadResp, loadRestLater } from './gateway/lazy-gateway.ts';
import { resolveLimits, type ServerLimits } from './limits.ts';
import { FrameTotals, HttpTotals, reportClients } from './metrics/door-counts.ts';
import type { Statsd } from './metrics/statsd.ts';
import { ClientTable, type ListedConnection } from './overview/client-table.ts';
import { networksOf, remoteOf, remoteText } from './proxies.ts';
import { checkServerOptions, type ReloadOutcome, type ServerOptions } from './server-options.ts';

/** How long clients have to move to a new leader before a closing server ends their connections. */
const DRAIN_MS = 100;

const connectChannel = eventChannel('cordwood:server:connect');
const disconnectChannel = eventChannel('cordwood:server:disconnect');

/** A node's open client port, as `startServer` returns it. */
export interface Server extends AsyncDisposable {
  readonly host: string;
  readonly port: number;
  /** `host:port`, with brackets around an IPv6 host. */
  readonly address: string;
  /** Open connections: for each protocol, and the total, which includes connections that have sent nothing yet. */
  readonly connections: {
    readonly binary: number;
    readonly http: number;
    readonly resp: number;
    readonly total: number;
  };
  /** Checks the files that the server follows now, and loads changed ones. The server does so by itself within 10 s. */
  reload(): Promise<readonly ReloadOutcome[]>;
  /** Stops accepting connections and requests, sends the replies that are in progress, then closes. Idempotent. */
  close(): Promise<void>;
}

/**
 * Opens a node's client port. It serves the binary protocol, HTTP and RESP on one port and distinguishes them by the first
 * bytes.
 *
 * @throws CordwoodError `ADDRESS_IN_USE`, `BAD_OPTION`
 * @example
 * const node = await RaftNode.start({ ... });
 * await using server = await startServer({ node, listen: { port: 12380 } });
 * console.log(`http://${server.address}/`);
 */
export async function startServer(options: ServerOptions): Promise<Server> {
  checkServerOptions(options);
  const log = new DoorLog(options.logger);
  const { auth, tls: given } = options;
  const tls = given === undefined ? null : await ServerTls.open(given, auth !== undefined, log);
  const door = new FrontDoor(options, log, tls);
  try {
    await door.listen();
  } catch (error) {
    await door.close();
    throw error;
  }
  return door;
}

class FrontDoor implements Server, ConnectionDoor {
  readonly node: Requests;
  readonly limits: ServerLimits;
  readonly output: OutputBudget;
  readonly input: Budget;
  readonly discarding: RoundQueue = new RoundQueue();
  readonly log: DoorLog;
  readonly turns: ReadTurns;
  readonly totals: FrameTotals = new FrameTotals();
  readonly httpTotals: HttpTotals = new HttpTotals();
  readonly rates: RateLimits;
  readonly clients: ClientTable = new ClientTable();
  /** Null if identities are not checked. */
  access: Access | null = null;
  readonly #options: ServerOptions;
  readonly #tls: ServerTls | null;
  readonly #sockets: ClientSockets;
  readonly #arrivals: Arrivals;
  readonly #gateway: LazyGateway;
  /** The connections of the binary protocol and of RESP. */
  readonly #connections = new Set<Connection>();
  #listener: NetServer | null = null;
  #http = 0;
  #resp = 0;
  /** The client that all RESP connections share; null before the first. */
  #respClient: Client | null = null;
  #address: AddressInfo = { address: '', family: '', port: 0 };
  /** Each of these ends something that the port listens to or reports. */
  readonly #stops: ((() => void) | undefined)[] = [];
  /** Until when clients may be on their way to another leader. */
  #drainUntilMs = -Infinity;
  #onDrained: () => void = () => {};
  #statsd: Statsd | null = null;
  #closing: Promise<void> | null = null;

  constructor(options: ServerOptions, log: DoorLog, tls: ServerTls | null) {
    this.#options = options;
    const proxies = options.proxyFrom === undefined ? null : networksOf(options.proxyFrom, 'proxyFrom');
    this.log = log;
    this.#tls = tls;
    this.node = options.node;
    this.limits = resolveLimits(options.limits);
    const { requestsPerSecondPerAddress, bytesPerSecondPerAddress } = this.limits;
    const ofAddress = rateOf(requestsPerSecondPerAddress, bytesPerSecondPerAddress);
    this.rates = new RateLimits(() => this.access, ofAddress);
    this.output = new OutputBudget(this.limits);
    this.input = new Budget(this.limits.maxTotalInputBytes, 'incomplete requests are held');
    this.turns = new ReadTurns(this.node, this.limits.maxUnansweredRequests);
    this.#sockets = new ClientSockets(this.limits, this.log, options.auth !== undefined);
    this.#arrivals = new Arrivals(
      { sockets: this.#sockets, discarding: this.discarding, limits: this.limits, tls, proxies, log },
      {
        openBinary: (socket, head) =>
          this.#open(new BinaryConnection(this, socket, this.#admit(socket)), head),
        openHttp: (socket, head) => this.#openHttp(socket, head),
        openResp: (socket, head) => this.#openResp(socket, head),
      },
    );
    this.#gateway = new LazyGateway(() => ({
      node: this.node,
      limits: this.limits,
      output: this.output,
      door: this,
      reload: () => this.reload(),
      places: this.places,
      clients: this.clients,
      rates: this.rates,
      proxies,
      mustEncrypt: (socket) => this.#arrivals.mustEncrypt(socket),
      isExposed: (socket) => this.isExposed(socket),
      listenHost: options.listen.host ?? '127.0.0.1',
      allowedHosts: options.allowedHosts ?? [],
      ui: options.ui ?? true,
      onFault: (code, message) => this.log.warn(`http ${code}`, { code }, message),
    }));
  }

  get places(): ReservedPlaces {
    return this.#sockets.places;
  }

  get host(): string {
    return this.#address.address;
  }

  get port(): number {
    return this.#address.port;
  }

  get address(): string {
    return this.host.includes(':') ? `[${this.host}]:${this.port}` : `${this.host}:${this.port}`;
  }

  get connections(): Server['connections'] {
    const resp = this.#resp;
    return { binary: this.#connections.size - resp, http: this.#http, resp, total: this.#sockets.size };
  }

  get certificateValidTo(): number | undefined {
    return this.#tls?.store.current.validTo;
  }

  get certificateOverdueAt(): number | undefined {
    return this.#tls?.store.current.overdueAt;
  }

  async listen(): Promise<void> {
    const { node, auth, audit, statsd, logger } = this.#options;
    if (auth !== undefined || audit !== undefined)
      this.access = await Access.open(auth, { node, logger, audit });
    const Sender = statsd === undefined ? null : (await import('./metrics/statsd.ts')).Statsd;
    const {
      host = '127.0.0.1',
      port,
      signal,
      takeoverMs: inUseMs,
      waitForAddress: forAddress,
    } = this.#options.listen;
    const listener = await listenPatiently('client', { host, port }, { forAddress, inUseMs, logger, signal });
    this.#listener = listener;
    listener.on('connection', (socket) => this.#arrivals.accept(socket));
    listener.maxConnections = this.#sockets.maxAccepted;
    listener.on('drop', () => this.log.warn('drop', {}, 'too many connections: one was closed'));
    // An error here means that one connection could not be accepted, mostly because no file descriptor was free.
    listener.on('error', (error) =>
      this.log.warn('accept', { error: error.message }, 'could not accept a connection'),
    );
    this.#address = listener.address() as AddressInfo;
    const stopLeaderNews = this.node.onLeader((leader) => {
      const isElsewhere = leader !== null && leader.id !== this.node.id;
      this.#drainUntilMs = isElsewhere ? performance.now() + DRAIN_MS : -Infinity;
      for (const connection of this.#connections) connection.tellLeader(leader);
    });
    this.#stops.push(stopLeaderNews);
    this.#reportProblems();
    this.#recordReloads();
    reportClients(this.node, this);
    // If the port of a failed node stayed open, its clients would be refused forever although other nodes could serve
    // them.
    void this.node.closed?.then(() => this.close());
    loadRestLater();
    if (Sender !== null) this.#statsd = new Sender(statsd!, { node: this.node, door: this, logger });
  }

  async reload(): Promise<readonly ReloadOutcome[]> {
    const kinds = ['peerCertificates', 'certificates', 'identities'] as const;
    const outcomes = await Promise.all([
      this.node.reloadCertificates?.(),
      this.#tls?.store.reload(),
      this.access?.reload(),
    ]);
    // Kinds that are not in use are left out.
    return outcomes.flatMap((outcome, i) => (outcome ? [{ files: kinds[i]!, ...outcome }] : []));
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  isExposed(socket: Socket): boolean {
    return this.#arrivals.isExposed(socket);
  }

  /**
   * Reports problems of the port in the node's explanations, and once a day in the log: its certificates, and that it is
   * open to everybody.
   */
  #reportProblems(): void {
    const { node, log } = this;
    const store = this.#tls?.store;
    const open = aboutOpenClientPort(this, {
      hasTls: store !== undefined,
      hasAuth: this.#options.auth !== undefined,
    });
    const ofCertificates = (): Finding[] =>
      store === undefined
        ? []
        : [
            ...aboutCertificates('client', store),
            ...aboutClientName(store.current, node.id, node.status().clientAddress),
          ];
    for (const { code, message } of open) log.warn(message, { code }, message);
    this.#stops.push(
      logDaily(ofCertificates, (level, { code, message }) => {
        if (level === 'info') log.info({ code }, message);
        else log.warn(message, { code }, message);
      }),
      node.addFindings?.(() => [
        ...(this.access?.findings ?? []),
        ...this.#sockets.findings,
        ...open,
        ...ofCertificates(),
      ]),
    );
  }

  /** Records in the audit log and in the overview when certificates are read again. */
  #recordReloads(): void {
    const { node } = this;
    const recorder =
      (action: string, whose: string, target?: string) =>
      (outcome: 'ok' | 'failed'): void => {
        this.access?.audit?.record({ actor: null, action, target, outcome });
        const text = outcome === 'ok' ? 'has new certificates' : 'cannot use the new certificates';
        node.telemetry?.events.add('reload', `node ${node.id} ${text} for ${whose}`);
      };
    this.#stops.push(
      this.#tls?.store.onReload(recorder('reload.certificates', 'clients', this.#options.tls?.certs)),
      node.onCertificates?.(recorder('reload.peerCertificates', 'the other nodes')),
    );
  }

  #open(connection: Connection, head: Buffer): void {
    this.#connections.add(connection);
    this.clients.opened(connection);
    connection.socket.once('close', () => {
      this.clients.closed(connection);
      this.#connections.delete(connection);
      if (this.#connections.size === 0) this.#onDrained();
    });
    this.#publish(connection.socket, connection.protocol);
    connection.start(head);
  }

  #admit(socket: Socket): Pass | null {
    const { address } = remoteOf(socket);
    const certificateUser = this.#tls?.certificateUser(socket) ?? null;
    return this.access?.admit({ address, isEncrypted: isEncrypted(socket), certificateUser }) ?? null;
  }

  #openResp(socket: Socket, head: Buffer): void {
    loadResp().then(
      ({ RespConnection, Client }) => {
        if (this.#closing !== null) socket.destroy();
        if (socket.destroyed) return;
        this.#respClient ??= Client.local(this.node);
        this.#resp++;
        socket.once('close', () => this.#resp--);
        this.#open(new RespConnection(this, socket, this.#admit(socket), this.#respClient), head);
      },
      (error: unknown) => {
        this.log.warn('resp', { err: error }, 'RESP cannot be served');
        socket.destroy();
      },
    );
  }

  #openHttp(socket: Socket, bytes: Buffer): void {
    const head = withoutEmptyLine(bytes);
    this.#http++;
    this.#publish(socket, 'http');
    // The client has sent a request, and the connection ends with the reply.
    this.places.watch(socket, () => true);
    socket.once('close', () => this.#http--);
    socket.unshift(head);
    this.#gateway.get().then(
      (gateway) => {
        if (socket.destroyed) return;
        gateway.open(socket, this.#admit(socket));
        socket.resume();
      },
      (error: unknown) => {
        this.log.warn('http', { err: error }, 'HTTP cannot be served');
        socket.destroy();
      },
    );
  }

  /** Publishes that a client has connected, and later that it has left. */
  #publish(socket: Socket, protocol: ListedConnection['protocol']): void {
    const message = { node: this.node.id, remote: remoteText(socket), protocol };
    if (connectChannel.hasSubscribers) connectChannel.publish(message);
    socket.once('close', () => {
      if (disconnectChannel.hasSubscribers) disconnectChannel.publish(message);
    });
  }

  /**
   * Gives clients time to leave by themselves. Clients that have just been told of another leader first connect there
   * and then leave. A client whose connection is closed earlier goes to the first node that answers, which may not be the
   * leader. With this time, the pause in acknowledgements when a leader stops is 28 ms, and without it 40 ms.
   */
  async #drain(): Promise<void> {
    const leftMs = this.#drainUntilMs - performance.now();
    if (this.#connections.size === 0 || leftMs <= 0) return;
    await new Promise<void>((resolve) => {
      const timer = setTimeout(resolve, leftMs);
      this.#onDrained = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }

  async #close(): Promise<void> {
    for (const stop of this.#stops) stop?.();
    const listener = this.#listener;
    const listenerClosed = new Promise<void>((resolve) =>
      listener ? listener.close(() => resolve()) : resolve(),
    );
    this.#arrivals.close();
    await this.#drain();
    for (const connection of this.#connections)
      connection.end({ code: 'SHUTTING_DOWN', message: 'this node is stopping' });
    const httpClosed = this.#gateway.close();
    // If the cluster has lost its majority, no answer will come. RESP clients get an error while there is still time.
    const giveUp = setTimeout(() => void this.#respClient?.close(), this.limits.closeGraceMs / 2);
    await Promise.all([listenerClosed, httpClosed, this.#sockets.closed(this.limits.closeGraceMs)]);
    clearTimeout(giveUp);
    await this.#respClient?.close();
    await this.#statsd?.close();
    await this.access?.close();
  }
}
