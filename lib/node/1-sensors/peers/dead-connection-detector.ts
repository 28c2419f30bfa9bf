import { Lane } from '../../../../protocol/constants.ts';
import type { Message, NodeId } from '../../../core/types.ts';
import type { Transport } from '../../../transport/transport.ts';

/**
 * Large messages queue up on a slow network. So the timeout of the data lane is this many times as long, and doubles
 * each time the lane is given up.
 */
const DATA_TIMEOUT_FACTOR = 10;
/** The longest wait for a peer's answers, in multiples of the usual timeout. */
const MAX_TIMEOUT_FACTOR = 8;
/** After this many times the usual timeout, a slow peer is treated like any other again. */
const FORGIVEN_AFTER = 60;

/**
 * Since when a peer has owed an answer on its control lane, and whether anything has arrived from it on another lane.
 */
interface Debt {
  sinceMs: number;
  elsewhere: boolean;
}

/**
 * Finds connections that look alive but carry nothing. TCP retransmits lost data after pauses that double, up to two
 * minutes. So after a partition of one minute, the nodes would be unable to communicate for most of another minute,
 * although new connections would work at once. So if a peer owes answers on a lane and has been silent there for an
 * election timeout (longer on the data lane), the node reconnects to it: on all lanes if nothing has arrived on any.
 * `LinkChecks` usually finds a dead data lane before its timeout does.
 *
 * A busy peer is silent, too, and a new connection only adds to its work: with TLS, five nodes on one busy processor
 * can end up doing nothing else. If a peer takes long to accept the new connection, the old one was not the problem,
 * and the peer's timeout doubles from then on.
 *
 * @example
 * if (transport.send(to, …)) deadConnections.sent(to, message, now);
 * deadConnections.check(now);
 */
export class DeadConnectionDetector {
  readonly #transport: Pick<Transport, 'renew'>;
  readonly #timeoutMs: number;
  readonly #queries = new Map<NodeId, Debt>();
  /** When this node last gave up its connections to each peer. It reconnects from then on. */
  readonly #givenUpMs = new Map<NodeId, number>();
  /** The timeout of each peer that has proved to be slow. */
  readonly #slow = new Map<NodeId, { readonly timeoutMs: number; readonly sinceMs: number }>();
  /** Since when each peer has owed the ack of an append, or any frame in return for a forwarded request. */
  readonly #data = new Map<NodeId, number>();
  /** The timeout of each data lane that was given up and on which nothing has arrived since. */
  readonly #dataTimeoutMs = new Map<NodeId, number>();

  constructor(transport: Pick<Transport, 'renew'>, timeoutMs: number) {
    this.#transport = transport;
    this.#timeoutMs = timeoutMs;
  }

  /**
   * Called when `message` has been sent. Every node that receives a heartbeat or a request for votes answers it,
   * whatever its disk does. While a follower lacks entries, that is also true of one append for each of its heartbeats.
   */
  sent(to: NodeId, message: Message, now: number): void {
    const { kind } = message;
    if (kind === 'append') this.sentData(to, now);
    else if (kind === 'heartbeat' || kind === 'voteRequest') this.asked(to, now);
  }

  /** Called when a frame has been sent that `to` answers at once on the control lane. */
  asked(to: NodeId, now: number): void {
    if (!this.#queries.has(to)) this.#queries.set(to, { sinceMs: now, elsewhere: false });
  }

  /**
   * Called when an append, or clients' requests for the leader, have been sent. The leader first sends such requests on
   * as an append, so something soon arrives on the data lane even from a leader with slow disks.
   */
  sentData(to: NodeId, now: number): void {
    if (!this.#data.has(to)) this.#data.set(to, now);
  }

  /** Called when there is a new control lane to `peer`. */
  connected(peer: NodeId, now: number): void {
    const givenUpMs = this.#givenUpMs.get(peer);
    if (givenUpMs === undefined) return;
    this.#givenUpMs.delete(peer);
    const timeoutMs = Math.min(2 * this.#timeoutFor(peer, now), MAX_TIMEOUT_FACTOR * this.#timeoutMs);
    if (now - givenUpMs < this.#timeoutMs / 2) this.#slow.delete(peer);
    else this.#slow.set(peer, { timeoutMs, sinceMs: now });
  }

  /** Called when a frame has come from `from` on `lane`. */
  heard(from: NodeId, lane: Lane): void {
    if (lane === Lane.control) {
      this.#queries.delete(from);
      return;
    }
    const debt = this.#queries.get(from);
    if (debt !== undefined) debt.elsewhere = true;
    if (lane === Lane.data && this.#data.delete(from)) this.#dataTimeoutMs.delete(from);
  }

  /**
   * Called when this process itself was stalled for `durationMs`. That time does not count, and answers may wait in its
   * sockets.
   */
  stalled(durationMs: number): void {
    for (const debt of this.#queries.values()) debt.sinceMs += durationMs;
    for (const [peer, sinceMs] of this.#data) this.#data.set(peer, sinceMs + durationMs);
  }

  check(now: number): void {
    for (const [peer, { sinceMs, elsewhere }] of this.#queries) {
      if (now - sinceMs < this.#timeoutFor(peer, now)) continue;
      this.#queries.delete(peer);
      this.#givenUpMs.set(peer, now);
      this.#transport.renew(peer, Lane.control);
      if (elsewhere) continue;
      this.#data.delete(peer);
      this.#transport.renew(peer, Lane.data);
      this.#transport.renew(peer, Lane.bulk);
    }
    for (const [peer, sinceMs] of this.#data) {
      const timeoutMs = this.#dataTimeoutMs.get(peer) ?? DATA_TIMEOUT_FACTOR * this.#timeoutMs;
      if (now - sinceMs < timeoutMs) continue;
      this.#data.delete(peer);
      this.#dataTimeoutMs.set(peer, 2 * timeoutMs);
      this.#transport.renew(peer, Lane.data);
    }
  }

  #timeoutFor(peer: NodeId, now: number): number {
    const slow = this.#slow.get(peer);
    if (slow === undefined) return this.#timeoutMs;
    if (now - slow.sinceMs < FORGIVEN_AFTER * this.#timeoutMs) return slow.timeoutMs;
    this.#slow.delete(peer);
    return this.#timeoutMs;
  }
}
