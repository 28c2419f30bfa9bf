import { Lane } from '../../../protocol/constants.ts';
import type { SnapshotAck } from '../../../protocol/peer/peer-transfer.ts';
import type { Index, NodeId, Term } from '../../core/types.ts';
import type { LogStore } from '../../log/log-store.ts';
import type { Transport } from '../../transport/transport.ts';
import type { Runtime } from '../../util/runtime.ts';
import { SnapshotSender } from './snapshot-sender.ts';

/** Most transfers at a time. Each of them takes bandwidth from entries that clients are waiting for. */
const MAX_TRANSFERS = 2;

/**
 * The snapshots that a leader is sending to its followers. Only a few are sent at a time, each is given up only for
 * lack of progress, and one that failed is not started again at once.
 */
export class SnapshotTransfers {
  readonly #log: LogStore;
  readonly #transport: Transport;
  readonly #runtime: Runtime;
  readonly #pauseMs: number;
  readonly #ended: (peer: NodeId) => void;
  readonly #senders = new Map<NodeId, SnapshotSender>();
  /** Followers that wait for a snapshot transfer, in the order in which they asked. */
  readonly #waiting = new Map<NodeId, Term>();
  /** When the last transfer to each follower failed. */
  readonly #failedMs = new Map<NodeId, number>();

  /**
   * @param pauseMs how long nothing is sent to a follower after a transfer to it has failed
   * @param ended called when a transfer has succeeded or failed: the follower must then be asked for its position
   */
  constructor(
    log: LogStore,
    transport: Transport,
    runtime: Runtime,
    pauseMs: number,
    ended: (peer: NodeId) => void,
  ) {
    this.#log = log;
    this.#transport = transport;
    this.#runtime = runtime;
    this.#pauseMs = pauseMs;
    this.#ended = ended;
  }

  /** Number of transfers in progress. */
  get active(): number {
    return this.#senders.size;
  }

  /** A follower needs the entries after this index as soon as it has its snapshot. Infinity if no follower does. */
  get pinned(): Index {
    let pinned = Infinity;
    for (const { index } of this.#senders.values()) if (index > 0) pinned = Math.min(pinned, index);
    return pinned;
  }

  /** Called when the follower `peer` needs entries that are compacted away. */
  send(peer: NodeId, term: Term): void {
    // The current transfer will end by itself, and its snapshot is good enough, because the log is kept from there on.
    if (this.#senders.has(peer)) return;
    this.#waiting.set(peer, term);
    this.#startDue();
  }

  acked(from: NodeId, ack: SnapshotAck): void {
    this.#senders.get(from)?.acked(ack, this.#runtime.now());
  }

  laneUp(peer: NodeId): void {
    this.#senders.get(peer)?.laneUp();
  }

  /** Ends all transfers, because this node no longer leads. */
  stop(): void {
    this.#waiting.clear();
    this.#failedMs.clear();
    for (const sender of [...this.#senders.values()]) sender.end(false);
  }

  /**
   * Called periodically. Gives up transfers that have made no progress for `patienceMs`, and starts those that have
   * waited long enough.
   */
  sweep(patienceMs: number): void {
    const now = this.#runtime.now();
    for (const [peer, sender] of [...this.#senders]) {
      if (sender.awaitsDisk || now - sender.progressMs <= patienceMs) continue;
      sender.end(false);
      // Perhaps the connection itself no longer works.
      this.#transport.renew(peer, Lane.bulk);
    }
    this.#startDue();
  }

  #startDue(): void {
    const now = this.#runtime.now();
    for (const [peer, term] of this.#waiting) {
      if (this.#senders.size >= MAX_TRANSFERS) return;
      if (now - (this.#failedMs.get(peer) ?? -Infinity) < this.#pauseMs) continue;
      this.#waiting.delete(peer);
      this.#start(peer, term);
    }
  }

  #start(peer: NodeId, term: Term): void {
    const sender: SnapshotSender = new SnapshotSender(
      peer,
      term,
      this.#transport,
      this.#runtime,
      (installed) => {
        if (this.#senders.get(peer) === sender) this.#senders.delete(peer);
        if (installed) this.#failedMs.delete(peer);
        else this.#failedMs.set(peer, this.#runtime.now());
        this.#ended(peer);
        this.#startDue();
      },
    );
    this.#senders.set(peer, sender);
    void sender.start(this.#log);
  }
}
