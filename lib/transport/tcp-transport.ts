import { once } from 'node:events';
import type { AddressInfo, Server, Socket } from 'node:net';
import { performance } from 'node:perf_hooks';

import { Lane } from '../../protocol/constants.ts';
import type {
  Hello,
  PeerIntroduction,
  PeerWelcome,
  PeerRefusal,
} from '../../protocol/peer/peer-handshake.ts';
import type { Member, NodeId } from '../core/types.ts';
import type { AckChannel } from '../log/log-store.ts';
import { judgeIdentity, judgeTwin, unknownPeer } from './handshake.ts';
import { type DialFault, unreachedText } from './dial-fault.ts';
import { listenPatiently } from './listen-patiently.ts';
import { InboundConnection, type InboundHost, UnidentifiedConnections } from './inbound.ts';
import { isOnDemand, type LaneHost, type OutgoingLane } from './lane.ts';
import { PeerLink } from './peer-link.ts';
import { sharesReadBuffer } from './sockets.ts';
import type { Transport } from './transport.ts';
import { type TcpTransportOptions, type TransportContext, transportContext } from './transport-options.ts';

/** A `Transport` over TCP that is listening. */
export interface TcpTransport extends Transport {
  /** The address on which it listens. */
  readonly host: string;
  readonly port: number;
  /** Whether this runtime reads all connections into one buffer, which is faster (read-buffer.ts). */
  readonly sharesReadBuffer: boolean;
  /** Whether `setPeers` has named another node. */
  readonly hasPeers: boolean;
}

/** How much time frames that were queued just before `close()` get to be sent. */
const CLOSE_GRACE_MS = 250;
/** How many causes are remembered, so that each is reported only once. */
const MAX_CAUSES = 256;
/** Codes that are reported like refusals, although neither node has refused the other. */
const NO_REFUSAL: ReadonlySet<string> = new Set(['UNREACHABLE', 'BAD_ADDRESS', 'TOO_LARGE']);

/**
 * Listens for peers and connects to those named by `setPeers`. Each node sends on the connections it dialled and
 * receives on those it accepted.
 *
 * @throws CordwoodError `ADDRESS_IN_USE`, or `BAD_OPTION` for an address that cannot be listened on.
 *
 * @example
 * const transport = await createTcpTransport({ identity, listen: { host: '127.0.0.1', port: 0 }, events });
 * transport.setPeers([{ id: 2, peerAddress: '127.0.0.1:22379' }]);
 */
export async function createTcpTransport(options: TcpTransportOptions): Promise<TcpTransport> {
  return new NetTransport(options, await listenPatiently('peer', options.listen, options.listenWait));
}

class NetTransport implements TcpTransport, LaneHost, InboundHost {
  readonly host: string;
  readonly port: number;
  readonly sharesReadBuffer: boolean;
  readonly #context: TransportContext;
  readonly #server: Server;
  readonly #links = new Map<NodeId, PeerLink>();
  /** Links to removed peers, until their last frames have been sent. */
  readonly #leaving = new Set<Promise<void>>();
  readonly #inbound = new Set<InboundConnection>();
  readonly #unidentified: UnidentifiedConnections<InboundConnection>;
  readonly #incarnations = new Map<NodeId, string>();
  readonly #clientAddresses = new Map<NodeId, string>();
  readonly #reportedCauses = new Set<string>();
  readonly #refusals = new Map<NodeId, { readonly refusal: PeerRefusal; readonly atMs: number }>();
  /** Lanes used since the last flush; a lane that alternates with another may be listed twice. */
  #unflushed: OutgoingLane[] = [];
  #closing: Promise<void> | null = null;
  /** Handshakes that wait for the first call of `setPeers`; null after that. */
  #waiting: (() => void)[] | null = [];

  constructor(options: TcpTransportOptions, server: Server) {
    const { address, port } = server.address() as AddressInfo;
    this.host = address;
    this.port = port;
    options.names?.onListening({ host: address, port });
    this.sharesReadBuffer = sharesReadBuffer(server);
    this.#context = transportContext(options);
    this.#unidentified = new UnidentifiedConnections(this.#context.limits.maxUnidentified);
    this.#server = server;
    server.on('connection', (socket) => this.#accept(socket));
    server.on('error', (error) => this.rejected(0, 'LISTEN_FAILED', error.message));
  }

  get hasPeers(): boolean {
    return this.#links.size > 0;
  }

  send(peer: NodeId, lane: Lane, parts: readonly Uint8Array[]): boolean {
    const outgoing = this.#links.get(peer)?.lane(lane);
    if (outgoing?.send(parts) !== true) return false;
    if (this.#unflushed.at(-1) !== outgoing) this.#unflushed.push(outgoing);
    return true;
  }

  flush(): void {
    if (this.#unflushed.length === 0) return;
    const lanes = this.#unflushed;
    this.#unflushed = [];
    for (const lane of lanes) lane.flush();
  }

  setPeers(members: readonly Member[]): void {
    if (this.#closing !== null) return;
    const wanted = new Map(members.map((member) => [member.id, member.peerAddress]));
    wanted.delete(this.#context.identity.nodeId);
    for (const [id, link] of this.#links) {
      if (wanted.has(id)) continue;
      this.#links.delete(id);
      const leaving = link.close(CLOSE_GRACE_MS).finally(() => this.#leaving.delete(leaving));
      this.#leaving.add(leaving);
      for (const connection of this.#inbound) if (connection.peer === id) connection.destroy();
    }
    for (const [id, peerAddress] of wanted) {
      try {
        const link = this.#links.get(id);
        if (link !== undefined) link.setAddress(peerAddress);
        else this.#links.set(id, new PeerLink(this.#context, this, id, peerAddress));
      } catch (error) {
        // The address comes from the replicated configuration, so a bad one must not stop this node.
        if (!(error instanceof RangeError)) throw error;
        this.rejected(id, 'BAD_ADDRESS', `node ${id}: ${error.message}`);
      }
    }
    const waiting = this.#waiting ?? [];
    this.#waiting = null;
    for (const proceed of waiting) proceed();
  }

  renew(peer: NodeId, lane: Lane): void {
    this.#links.get(peer)?.lane(lane).renew();
  }

  ackChannel(peer: NodeId): AckChannel | null {
    return this.#links.get(peer)?.lane(Lane.data).lend() ?? null;
  }

  queuedBytes(peer: NodeId, lane: Lane): number {
    return this.#links.get(peer)?.lane(lane).queuedBytes ?? 0;
  }

  totalBytes(peer: NodeId, lane: Lane): number {
    return this.#links.get(peer)?.lane(lane).totalBytes ?? 0;
  }

  receivedBytes(peer: NodeId, lane: Lane): number {
    let bytes = this.#links.get(peer)?.formerBytes[lane] ?? 0;
    for (const one of this.#inbound) if (one.peer === peer && one.lane === lane) bytes += one.receivedBytes;
    return bytes;
  }

  clientAddress(peer: NodeId): string | undefined {
    return this.#clientAddresses.get(peer);
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    const closed = once(this.#server, 'close');
    this.#server.close();
    for (const connection of this.#inbound) connection.destroy();
    const links = [...this.#links.values()];
    this.#links.clear();
    await Promise.all([...links.map((link) => link.close(CLOSE_GRACE_MS)), ...this.#leaving]);
    await closed;
  }

  #accept(socket: Socket): void {
    if (this.#closing !== null) {
      socket.destroy();
      return;
    }
    const connection = new InboundConnection(this.#context, this, socket);
    this.#inbound.add(connection);
    const evicted = this.#unidentified.add(connection);
    if (evicted === null) return;
    evicted.destroy();
    const { maxUnidentified } = this.#context.limits;
    this.rejected(
      0,
      'BUSY',
      `more than ${maxUnidentified} connections have not completed the peer handshake, so one of them was closed`,
    );
  }

  refusalOf(peer: NodeId): PeerRefusal | undefined {
    const last = this.#refusals.get(peer);
    // Both sides retry at least this often. An older refusal may have been resolved, and the peer may now be down.
    const forMs = 3 * this.#context.limits.maxRedialMs;
    if (last === undefined || performance.now() - last.atMs >= forMs) return undefined;
    return this.#context.explain?.(peer, last.refusal) ?? last.refusal;
  }

  isReached(): boolean {
    return [...this.#inbound].some(({ peer }) => peer !== 0);
  }

  isPlain(peer: NodeId): boolean {
    const link = this.#links.get(peer);
    if (link === undefined || this.#context.tls?.isExempt(link.host) !== false) return false;
    return link.isPlain || [...this.#inbound].some((one) => one.peer === peer && !one.isEncrypted);
  }

  faultOf(peer: NodeId): DialFault | undefined {
    return this.#links.get(peer)?.unreached?.fault;
  }

  // — LaneHost —

  up(peer: NodeId, lane: Lane, welcome: PeerWelcome): void {
    this.#learn(welcome);
    const link = this.#links.get(peer);
    if (link !== undefined) {
      link.nudge(false);
      link.isPortClosed = false;
      link.unreached = null;
      if (lane === Lane.control) link.answering = welcome.peerAddress;
    }
    this.#refusals.delete(peer);
    // If the peer is lost again, that is reported again.
    for (const cause of this.#reportedCauses)
      if (cause.startsWith(`${peer} UNREACHABLE `)) this.#reportedCauses.delete(cause);
    if (this.#closing === null) this.#context.events.onUp(peer, lane);
  }

  down(peer: NodeId, lane: Lane): void {
    const link = this.#links.get(peer);
    if (link !== undefined && lane === Lane.control) link.answering = undefined;
    if (this.#closing === null) this.#context.events.onDown(peer, lane);
  }

  unreached(peer: NodeId, fault: DialFault): void {
    const link = this.#links.get(peer);
    if (link === undefined) return;
    link.unreached = { fault, sinceMs: link.unreached?.sinceMs ?? performance.now() };
    if (performance.now() - link.unreached.sinceMs >= this.#context.limits.tellUnreachedMs)
      this.rejected(peer, 'UNREACHABLE', unreachedText(peer, fault));
  }

  portClosed(peer: NodeId): void {
    const link = this.#links.get(peer);
    if (link === undefined || link.isPortClosed) return;
    link.isPortClosed = true;
    this.#context.events.onRefused(peer);
  }

  // — InboundHost —

  whenJudgeable(hello: Hello, proceed: () => void): void {
    // A node that has no id yet never learns of peers.
    if (this.#waiting === null || judgeIdentity(hello, this.#context.identity) !== null) proceed();
    else this.#waiting.push(proceed);
  }

  judge(hello: Hello): PeerRefusal | null {
    const { identity, policy } = this.#context;
    const answering = this.#links.get(hello.from)?.answering;
    const refusal =
      judgeIdentity(hello, identity) ?? judgeTwin(hello, answering) ?? policy?.judge(hello) ?? null;
    // A node whose identity differs has its own data, and must not be contacted as a possible member.
    if (refusal?.code === 'WRONG_CLUSTER' && hello.clusterId !== identity.clusterId)
      return policy?.judgeForeigner?.(hello) ?? refusal;
    if (refusal !== null) return refusal;
    return this.#links.has(hello.from) ? null : unknownPeer(hello, identity);
  }

  hostOf(peer: NodeId): string | null {
    return this.#links.get(peer)?.host ?? null;
  }

  established(connection: InboundConnection, hello: Hello): void {
    this.#unidentified.delete(connection);
    const link = this.#links.get(hello.from);
    link?.encryption.heard(hello.features);
    if (hello.succeeds === true) return;
    // A peer has one connection for each lane; if it makes a new one, it has given up the old one.
    for (const other of this.#inbound) {
      if (other !== connection && other.peer === hello.from && other.lane === hello.lane) other.destroy();
    }
    // The peer may have done so because it received nothing on this node's connection, so that one is replaced as well.
    // A young connection is kept, because otherwise each side would replace a connection in response to the other's.
    // Lanes that connect on demand are not replaced: their frames are answered on another lane.
    if (!isOnDemand(hello.lane)) link?.lane(hello.lane).replace(this.#context.limits.minRenewedAgeMs);
    this.#learn(hello);
    this.#context.events.onRedialled?.(hello.from, hello.lane);
    link?.nudge(true);
  }

  frame(peer: NodeId, lane: Lane, bytes: Uint8Array, start: number, end: number): void {
    const link = this.#links.get(peer);
    if (link?.unreached) link.nudge(false);
    this.#context.events.onFrame(peer, lane, bytes, start, end);
  }

  closed(connection: InboundConnection): void {
    this.#unidentified.delete(connection);
    this.#inbound.delete(connection);
    const link = this.#links.get(connection.peer);
    if (link !== undefined) link.formerBytes[connection.lane] += connection.receivedBytes;
  }

  // — both —

  rejected(peer: NodeId, code: string, message: string): void {
    if (this.#links.has(peer) && !NO_REFUSAL.has(code))
      this.#refusals.set(peer, { refusal: { code, message }, atMs: performance.now() });
    if (this.#isUnreported(`${peer} ${code} ${message}`))
      this.#context.events.onRejected(peer, code, message);
  }

  turnedAway(peer: NodeId, code: string, message: string): void {
    const { events } = this.#context;
    this.#refusals.set(peer, { refusal: { code, message }, atMs: performance.now() });
    if (events.onTurnedAway === undefined) this.rejected(peer, code, message);
    else if (this.#isUnreported(`turned away by ${peer} ${code} ${message}`))
      events.onTurnedAway(peer, code, message);
  }

  #isUnreported(cause: string): boolean {
    if (this.#closing !== null || this.#reportedCauses.has(cause)) return false;
    if (this.#reportedCauses.size >= MAX_CAUSES) this.#reportedCauses.clear();
    this.#reportedCauses.add(cause);
    return true;
  }

  #learn(other: PeerIntroduction): void {
    this.#clientAddresses.set(other.from, other.clientAddress);
    const known = this.#incarnations.get(other.from);
    if (known === undefined) this.#incarnations.set(other.from, other.incarnation);
    else if (known !== other.incarnation) {
      this.rejected(
        other.from,
        'INCARNATION_CHANGED',
        `node ${other.from} came back with another data directory (${other.incarnation} instead of ${known})`,
      );
    }
  }
}
