import { invariant } from '../../core/invariant.ts';
import type { LogEvents } from '../../log/log-store.ts';
import type { TransportEvents } from '../../transport/transport.ts';
import type { Logger } from '../../util/logger.ts';

/** The log's reports while a node runs. */
export type LogNews = Required<
  Pick<LogEvents, 'onDurable' | 'onFailure' | 'onDamage' | 'onSpace' | 'onUnsynced'>
>;

/** Receives the events of the log and the transport, which are opened before the node that handles those events has started. */
export class EarlyEvents {
  readonly #logger: Logger;
  #log: LogNews | null = null;
  #peers: Required<TransportEvents> | null = null;
  readonly #kept: ((listener: LogNews) => void)[] = [];

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /**
   * Every report of the log is kept, because the log makes it only once. A node that missed a failure would run although its
   * writes never become durable, and one that missed a shortage of space would accept writes. The node can also write before
   * its services have started: a page write causes a turn, in which the only voter votes for itself and awaits that fsync.
   */
  readonly ofLog: LogNews = {
    onDurable: (ticket, forMs, acked) => {
      // The usual case allocates no closure.
      if (this.#log !== null) this.#log.onDurable(ticket, forMs, acked);
      else this.#keepDurable(ticket, forMs, acked);
    },
    onFailure: (error) => this.#keep((listener) => listener.onFailure(error)),
    onDamage: (damage) => this.#keep((listener) => listener.onDamage(damage)),
    onSpace: (space) => this.#keep((listener) => listener.onSpace(space)),
    onUnsynced: (where) => this.#keep((listener) => listener.onUnsynced(where)),
  };

  /** The transport learns its peers only after `passPeersTo`. Before that, it only receives handshakes. */
  readonly ofPeers: TransportEvents = {
    onFrame: (peer, lane, bytes, start, end) => this.#peerListener().onFrame(peer, lane, bytes, start, end),
    // This event only makes the node check its own connection to that peer, and it has none yet.
    onRedialled: (peer, lane) => this.#peers?.onRedialled(peer, lane),
    onUp: (peer, lane) => this.#peerListener().onUp(peer, lane),
    onDown: (peer, lane) => this.#peerListener().onDown(peer, lane),
    onRefused: (peer) => this.#peerListener().onRefused(peer),
    // A peer that has dialled this node may object to its certificate. It does so again at its next attempt.
    onTurnedAway: (peer, code, message) => {
      if (this.#peers === null) this.#logger.warn({ peer, code }, message);
      else this.#peers.onTurnedAway(peer, code, message);
    },
    onRejected: (peer, code, message) => {
      if (this.#peers === null) this.#logger.warn({ peer, code }, message);
      else this.#peers.onRejected(peer, code, message);
    },
  };

  /** Passes the log's earlier reports to `listener` in their order, and then all further ones. */
  passLogTo(listener: LogNews): void {
    invariant(this.#log === null, 'INTERNAL', 'the log already has a listener');
    this.#log = listener;
    for (const report of this.#kept.splice(0)) report(listener);
  }

  passPeersTo(listener: Required<TransportEvents>): void {
    invariant(this.#peers === null, 'INTERNAL', 'the transport already has a listener');
    this.#peers = listener;
  }

  #peerListener(): Required<TransportEvents> {
    const peers = this.#peers;
    invariant(peers !== null, 'INTERNAL', 'the transport has reported on a peer before the node has started');
    return peers;
  }

  #keepDurable(ticket: number, forMs: number, acked: number): void {
    this.#keep((listener) => listener.onDurable(ticket, forMs, acked));
  }

  #keep(report: (listener: LogNews) => void): void {
    if (this.#log === null) this.#kept.push(report);
    else report(this.#log);
  }
}
