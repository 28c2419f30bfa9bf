import { isIP } from 'node:net';
import { parseAddress } from '../../../protocol/address.ts';
import type { LeaderHint } from '../../../protocol/client/client-codec.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Runtime } from '../../util/runtime.ts';
import { runningTimer } from '../calls/running-clock.ts';
import type { ClientSettings } from '../options.ts';
import type { AddressBook } from './address-book.ts';
import type { OpenChannel } from './channel.ts';
import type { Lookout } from './lookout.ts';
import { NodeConnection, type ConnectionEvents } from './node-connection.ts';

/** If a node has not answered by then, the client also tries the next address. */
const STAGGER_MS = 25;
/** A TLS handshake takes longer, and costs each node that is tried a millisecond. */
const TLS_STAGGER_MS = 100;
/**
 * Once a node has accepted the connection, it probably only has many handshakes to do. When 2,000 clients lost their
 * leader and each asked every other node after 100 ms, most handshakes were for nothing, and the last client was served
 * after 11 s, not 7.
 */
const IN_HANDSHAKE_STAGGER_MS = 1000;

/** A node that accepts the connection but does not welcome the client within this time counts as failed. */
const HANDSHAKE_MS = 2000;
/** With TLS, a node may have thousands of handshakes to do when all its clients reconnect at once. */
const TLS_HANDSHAKE_MS = 5000;
/**
 * Each failure doubles this timeout, up to three times. If thousands of clients gave up in the middle of their
 * handshakes and started again, none would ever finish.
 */
const MAX_DOUBLINGS = 3;

/** How many silent IP addresses a client remembers. */
const MAX_SILENT_IPS = 64;

/** The state that decides whether the client needs another node, and which one. */
export interface DialState {
  /** The connection that requests go to. */
  readonly active: NodeConnection | null;
  readonly leader: LeaderHint | null;
  readonly deposedId: number;
  readonly lookout: Pick<Lookout, 'connection' | 'isWanted'>;
}

/**
 * Dials the nodes of a cluster:
 *
 * - No active connection: all addresses are tried, the leader's first, one every 25 ms, or at once when one refuses.
 *   With TLS it is one every 100 ms, or every second while a node is in its handshake.
 * - Another node leads: the leader is dialled while the active connection stays.
 * - The active node is silent, is stopping, or has not reached a leader for a while: other nodes are tried in the same
 *   way.
 * - Spare addresses (see `AddressBook`) take part only when every primary address has failed. A spare host name also waits
 *   for the look-ups of other names that the cluster has announced.
 * - A host name with several IP addresses, whose node is silent for a second, is dialled again at its next IP address.
 */
export class Dialler {
  readonly #settings: ClientSettings;
  readonly #book: AddressBook;
  readonly #open: OpenChannel;
  readonly #runtime: Runtime;
  readonly #state: DialState;
  readonly #events: ConnectionEvents;
  readonly #dials = new Map<NodeConnection, Dial>();
  /** IP addresses whose nodes have been silent, the most recent one last. */
  readonly #silentIps = new Set<string>();
  /** Connections whose look-ups may be pending, including those that were given up. */
  #lookUps: NodeConnection[] = [];
  /** Host names whose latest dial found no IP address, since the last welcome. */
  readonly #unresolved = new Set<string>();
  readonly #staggerMs: number;
  #lastDialAt = -Infinity;
  /** A call needs a leader and the active node knows none, so the client asks one other node. */
  #scoutWanted = false;
  #cancelTimer: (() => void) | null = null;
  #closed = false;

  constructor(
    settings: ClientSettings,
    book: AddressBook,
    open: OpenChannel,
    runtime: Runtime,
    state: DialState,
    events: ConnectionEvents,
  ) {
    this.#settings = settings;
    this.#staggerMs = settings.tls === null ? STAGGER_MS : TLS_STAGGER_MS;
    this.#book = book;
    this.#open = open;
    this.#runtime = runtime;
    this.#state = state;
    this.#events = events;
  }

  /** Starts connections that are due, and the timer for the next one. It costs little if none is. */
  pump(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = null;
    if (this.#closed) return;
    const now = this.#runtime.now();
    let wakeAt = Infinity;
    if (this.#wantsAnother()) wakeAt = this.#dialAny(now);
    const leaderAddress = this.#leaderToDial();
    if (leaderAddress !== null) {
      const switchAt = this.#book.switchAt(leaderAddress);
      if (switchAt <= now) this.#dial(leaderAddress);
      else wakeAt = Math.min(wakeAt, switchAt);
    }
    if (wakeAt !== Infinity) {
      this.#cancelTimer = this.#runtime.timer(Math.max(1, wakeAt - now), () => {
        this.#cancelTimer = null;
        // After a stall of this process, the answer of a node may wait to be read.
        this.#runtime.defer(() => {
          this.pump();
        });
      });
    }
  }

  /** Asks one other node for a leader, unless one was dialled within the last `pauseMs`. */
  scout(pauseMs: number): void {
    if (this.#runtime.now() - this.#lastDialAt <= pauseMs) return;
    this.#scoutWanted = true;
    this.pump();
  }

  /** Allows the next address to be dialled without waiting for those that are being dialled. */
  hurry(): void {
    this.#lastDialAt = -Infinity;
  }

  /** The connection has been welcomed or has ended. Returns false if it was not being dialled. */
  end(connection: NodeConnection): boolean {
    if (!this.#forget(connection)) return false;
    this.#book.tried(connection.address);
    const { address, channel, welcome } = connection;
    if (welcome !== null) {
      this.#silentIps.delete(channel.ip ?? '');
      this.#unresolved.clear();
    } else if (channel.ipCount === 0 && isName(address)) this.#unresolved.add(address);
    else this.#unresolved.delete(address);
    return true;
  }

  /** Gives up all dials but the one to `address`. */
  giveUpOthers(address: string | null): void {
    for (const connection of this.#dials.keys()) {
      if (connection.address === address) continue;
      this.#forget(connection);
      connection.close();
    }
  }

  close(): void {
    this.#closed = true;
    this.#cancelTimer?.();
    this.giveUpOthers(null);
  }

  #forget(connection: NodeConnection): boolean {
    const dial = this.#dials.get(connection);
    dial?.cancelTimer();
    dial?.cancelNextIp?.();
    return this.#dials.delete(connection);
  }

  /** Returns the dials in progress to an address, the oldest first. Only a host name can have more than one. */
  #dialsTo(address: string): Dial[] {
    return [...this.#dials.values()].filter(({ connection }) => connection.address === address);
  }

  #wantsAnother(): boolean {
    const { active } = this.#state;
    return active === null || active.stalled || active.leaving || this.#scoutWanted;
  }

  /** Dials the next address if it is due. Returns when to check again. */
  #dialAny(now: number): number {
    const spares = this.#book.spares();
    if (spares.length === 0 || this.#primariesFailAt() <= now) return this.#dialWithSpares(spares, now);
    const wakeAt = this.#dialExcept(spares, now);
    return this.#wantsAnother() ? Math.min(wakeAt, this.#primariesFailAt()) : wakeAt;
  }

  /**
   * Node.js runs only two look-ups at a time, and cannot cancel one. Behind a port forward, the members' internal names may take
   * seconds to fail, and every other look-up of the process would wait behind them. So spare names leave one thread to the
   * program. The program's names delay no spare name, because they may be the ones that are dead.
   *
   * Until a spare has its turn, names that do not resolve wait too. Otherwise the look-ups of dead primary names could overlap
   * indefinitely.
   */
  #dialWithSpares(spares: readonly string[], now: number): number {
    const given = this.#settings.addresses;
    const pending = this.#pendingLookUps().filter(({ address }) => !given.includes(address));
    const names = pending.length > 0 ? spares.filter(isName) : [];
    const awaitsTurn = names.length > 0 && !pending.some(({ address }) => names.includes(address));
    const wakeAt = this.#dialExcept(awaitsTurn ? [...names, ...this.#unresolved] : names, now);
    // No event reports the end of a look-up.
    return names.length > 0 && this.#wantsAnother() ? Math.min(wakeAt, now + this.#staggerMs) : wakeAt;
  }

  /**
   * Returns when every primary address counts as failed, or Infinity if one must be dialled first. An address has failed if
   * a dial did not end the search, or has had no answer for `stallMs`. A lost or stalled connection is not enough: a proxy or a
   * NAT gateway may have dropped only that connection.
   */
  #primariesFailAt(): number {
    const { active, lookout } = this.#state;
    let failAt = -Infinity;
    for (const address of this.#book.untried()) {
      // Skips the addresses of nodes that do answer: the client is looking for another node, so they count as
      // failed.
      if ((address === active?.address && !active.stalled) || address === lookout.connection?.address)
        continue;
      failAt = Math.max(failAt, (this.#dialsTo(address)[0]?.startedAt ?? Infinity) + this.#settings.stallMs);
    }
    return failAt;
  }

  /** Like `dialAny`, without the addresses in `excluded`. */
  #dialExcept(excluded: readonly string[], now: number): number {
    const { active, leader, deposedId, lookout } = this.#state;
    const book = this.#book;
    const busy = new Set(excluded);
    for (const { address } of this.#dials.keys()) busy.add(address);
    if (active !== null) busy.add(active.address);
    if (lookout.connection !== null) busy.add(lookout.connection.address);
    const staggered = this.#dials.size > 0 ? this.#lastDialAt + this.#pauseMs() : -Infinity;
    if (staggered > now) return staggered;
    const preferred = leader === null ? null : book.addressOf(leader.id);
    // The client is looking for the successor of that leader, so it asks the other nodes first.
    const isAvoided = preferred !== null && (lookout.isWanted || leader?.id === deposedId);
    let address = isAvoided ? book.next(null, new Set([...busy, preferred]), now) : null;
    address ??= book.next(preferred, busy, now);
    if (address === null && active?.stalled === true && this.#dialsTo(active.address).length === 0) {
      // There is no other address. Perhaps only this connection has failed and not the node.
      busy.delete(active.address);
      address = book.next(preferred, busy, now);
    }
    if (address === null) {
      this.#scoutWanted = false;
      return this.#wantsAnother() ? book.nextRetryAt(busy) : Infinity;
    }
    this.#lastDialAt = now;
    this.#scoutWanted = false;
    this.#dial(address);
    if (!this.#wantsAnother()) return Infinity;
    busy.add(address);
    // Dialling the stalled address again leads to other nodes: at its further IP addresses, or at the spare addresses.
    const leadsOn = excluded.length > 0 || (active?.channel.ipCount ?? 0) > 1;
    if (active?.stalled === true && leadsOn && this.#dialsTo(active.address).length === 0)
      busy.delete(active.address);
    return Math.max(now + this.#staggerMs, book.nextRetryAt(busy));
  }

  #pendingLookUps(): NodeConnection[] {
    return this.#lookUps.filter(({ channel }) => channel.lookingUp);
  }

  #pauseMs(): number {
    for (const { connection } of this.#dials.values())
      if (connection.channel.inHandshake === true) return IN_HANDSHAKE_STAGGER_MS;
    return this.#staggerMs;
  }

  /** Returns the leader's address if another node leads, its address is known, and it is not being dialled yet. */
  #leaderToDial(): string | null {
    const { active, leader } = this.#state;
    if (!this.#settings.preferLeader || active === null || leader === null) return null;
    if (active.welcome!.nodeId === leader.id) return null;
    const address = this.#book.addressOf(leader.id);
    return address === null || this.#dialsTo(address).length > 0 ? null : address;
  }

  #dial(address: string): void {
    const { active } = this.#state;
    if (active?.stalled === true) this.#noteSilence(active);
    const connection = new NodeConnection(
      address,
      this.#open(address, this.#settings.tls, [...this.#silentIps]),
      this.#settings,
      () => this.#runtime.now(),
      this.#events,
    );
    const timeoutMs =
      this.#settings.tls === null
        ? HANDSHAKE_MS
        : TLS_HANDSHAKE_MS * 2 ** Math.min(this.#book.failuresAt(address), MAX_DOUBLINGS);
    const cancelTimer = this.#startTimer(connection, timeoutMs);
    const dial: Dial = { connection, startedAt: this.#runtime.now(), cancelTimer };
    this.#dials.set(connection, dial);
    this.#lookUps = [...this.#pendingLookUps(), connection];
    if (connection.channel.lookingUp === true) this.#dialNextIpLater(dial);
    connection.open();
  }

  /**
   * One host name may stand for all nodes, as a headless Kubernetes service does. The kernel of a frozen node still accepts
   * connections, so Node.js never tries the name's other addresses. The first dial continues, because its node may only be slow.
   */
  #dialNextIpLater(dial: Dial): void {
    const { connection } = dial;
    const { address, channel } = connection;
    dial.cancelNextIp = runningTimer(this.#runtime, IN_HANDSHAKE_STAGGER_MS, () => {
      if (channel.lookingUp === true) {
        this.#dialNextIpLater(dial);
        return;
      }
      this.#noteSilence(connection);
      const dialled = this.#dialsTo(address).map((other) => other.connection.channel.ip);
      // A name's other addresses may refuse connections. Then every further dial would arrive at the same node.
      if (new Set(dialled).size === dialled.length && dialled.length < (channel.ipCount ?? 0))
        this.#dial(address);
    });
  }

  #noteSilence({ channel: { ip } }: NodeConnection): void {
    if (ip === undefined) return;
    const ips = this.#silentIps;
    ips.delete(ip);
    ips.add(ip);
    if (ips.size > MAX_SILENT_IPS) ips.delete(ips.values().next().value!);
  }

  #startTimer(connection: NodeConnection, timeoutMs: number): () => void {
    // If the first name server is down, every look-up takes seconds. If each timeout started a new look-up, none would
    // ever finish.
    const { address } = connection;
    const { lookingUp = false } = connection.channel;
    return runningTimer(this.#runtime, timeoutMs, () => {
      if (lookingUp) this.#dials.get(connection)!.cancelTimer = this.#startTimer(connection, timeoutMs);
      else
        connection.fail(
          new CordwoodError('CONNECTION_LOST', `${address} did not answer within ${timeoutMs} ms`),
        );
    });
  }
}

/** A connection that waits for its welcome. */
interface Dial {
  readonly connection: NodeConnection;
  readonly startedAt: number;
  /** Cancels the timeout of the handshake. */
  cancelTimer: () => void;
  /** Cancels the dial to the next IP address of a host name. */
  cancelNextIp?: () => void;
}

function isName(address: string): boolean {
  return isIP(parseAddress(address).host) === 0;
}
