import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Lane, SnapshotStatus } from '../../../protocol/constants.ts';
import {
  encodeSnapshotBegin,
  encodeSnapshotChunk,
  type SnapshotAck,
} from '../../../protocol/peer/peer-transfer.ts';
import type { Index, NodeId, Term } from '../../core/types.ts';
import type { SnapshotReader } from '../../log/log-store.ts';
import type { CommonParts } from '../common-parts.ts';

/** Most transfers at a time. Each of them takes bandwidth from entries that clients are waiting for. */
const MAX_TRANSFERS = 2;

type SendingParts = Pick<CommonParts, 'log' | 'transport' | 'runtime'>;

/**
 * The snapshots that a leader is sending to its followers. Only a few are sent at a time, each is given up only for
 * lack of progress, and one that failed is not started again at once.
 */
export class SnapshotTransfers {
  readonly #parts: SendingParts;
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
  constructor(parts: SendingParts, pauseMs: number, ended: (peer: NodeId) => void) {
    this.#parts = parts;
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
    this.#senders.get(from)?.acked(ack, this.#parts.runtime.now());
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
    const now = this.#parts.runtime.now();
    for (const [peer, sender] of [...this.#senders]) {
      if (sender.awaitsDisk || now - sender.progressMs <= patienceMs) continue;
      sender.end(false);
      // Perhaps the connection itself no longer works.
      this.#parts.transport.renew(peer, Lane.bulk);
    }
    this.#startDue();
  }

  #startDue(): void {
    const now = this.#parts.runtime.now();
    for (const [peer, term] of this.#waiting) {
      if (this.#senders.size >= MAX_TRANSFERS) return;
      if (now - (this.#failedMs.get(peer) ?? -Infinity) < this.#pauseMs) continue;
      this.#waiting.delete(peer);
      this.#start(peer, term);
    }
  }

  #start(peer: NodeId, term: Term): void {
    const sender: SnapshotSender = new SnapshotSender(this.#parts, peer, term, (installed) => {
      if (this.#senders.get(peer) === sender) this.#senders.delete(peer);
      if (installed) this.#failedMs.delete(peer);
      else this.#failedMs.set(peer, this.#parts.runtime.now());
      this.#ended(peer);
      this.#startDue();
    });
    this.#senders.set(peer, sender);
    void sender.start();
  }
}

const CHUNK_BYTES = 256 << 10;
/** Most bytes that are sent and not acknowledged. */
const WINDOW_BYTES = 4 * CHUNK_BYTES;
/**
 * The highest rate of a transfer, because it shares the network, the disks and the event loops with entries that
 * clients are waiting for.
 */
const BYTES_PER_MS = (64 << 20) / 1000;
/** How far a transfer may be ahead of that rate, because timers are imprecise. */
const AHEAD_MS = 20;

/**
 * Sends the newest snapshot to one follower on the bulk lane, a few chunks ahead of its acks. The follower reports how
 * far it has got, so an interrupted transfer continues where it was.
 */
class SnapshotSender {
  readonly #peer: NodeId;
  readonly #term: Term;
  readonly #parts: SendingParts;
  readonly #onEnd: (installed: boolean) => void;
  #reader: SnapshotReader | null = null;
  #sent = 0;
  #acked = 0;
  #started = false;
  #answered = false;
  #pumping = false;
  #ended = false;
  /** When all bytes sent so far should have been sent, at the highest rate allowed. */
  #paidUntilMs = 0;
  #cancelPause: (() => void) | null = null;
  /**
   * When the transfer last made progress. It moves with every ack, and while this node waits for its own disk: a
   * transfer is given up for lack of progress, never for taking long.
   */
  progressMs: number;

  constructor(parts: SendingParts, peer: NodeId, term: Term, onEnd: (installed: boolean) => void) {
    this.#peer = peer;
    this.#term = term;
    this.#parts = parts;
    this.progressMs = parts.runtime.now();
    this.#onEnd = onEnd;
  }

  /**
   * Index of the snapshot that is being sent. Meanwhile, the log must not be compacted past it. 0 until the follower
   * has answered, so that a follower that is gone does not prevent compaction.
   */
  get index(): number {
    return this.#answered ? (this.#reader?.snapshot.meta.index ?? 0) : 0;
  }

  /**
   * Whether the transfer waits for this node's own disk. It may be busy for a long time with a new snapshot of some GB,
   * which is not the follower's fault.
   */
  get awaitsDisk(): boolean {
    return this.#reader === null || this.#pumping;
  }

  async start(): Promise<void> {
    const { snapshots } = this.#parts.log;
    const { latest } = snapshots;
    this.#reader = latest && (await snapshots.open(latest).catch(() => null));
    if (this.#reader === null) {
      this.end(false);
      return;
    }
    if (this.#ended) {
      await this.#reader.close();
      return;
    }
    this.progressMs = this.#parts.runtime.now();
    this.#begin();
  }

  acked(ack: SnapshotAck, nowMs: number): void {
    const reader = this.#reader;
    if (this.#ended || reader === null) return;
    const { meta } = reader.snapshot;
    if (ack.index !== meta.index || ack.term !== meta.term) return;
    this.progressMs = nowMs;
    this.#answered = true;
    if (ack.status === SnapshotStatus.installed) {
      this.end(true);
    } else if (ack.status === SnapshotStatus.more) {
      this.#acked = ack.nextOffset;
      if (!this.#started) {
        this.#started = true;
        this.#sent = ack.nextOffset;
      }
      void this.#pump();
    } else {
      this.end(false);
    }
  }

  /** Called when the lane came up (again). */
  laneUp(): void {
    if (!this.#ended && this.#reader !== null) this.#begin();
  }

  end(installed: boolean): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#cancelPause?.();
    // It no longer matters whether the file could be closed.
    this.#reader?.close().catch(() => undefined);
    this.#onEnd(installed);
  }

  /** Announces the snapshot. The follower's answer contains the offset at which to start. */
  #begin(): void {
    this.#started = false;
    const { snapshot } = this.#reader!;
    const out = new ByteWriter(1024);
    encodeSnapshotBegin(out, {
      leaderTerm: this.#term,
      meta: snapshot.meta,
      sizeBytes: snapshot.sizeBytes,
      digest: snapshot.digest,
    });
    this.#parts.transport.send(this.#peer, Lane.bulk, [out.buffer.subarray(0, out.position)]);
    this.#parts.transport.flush();
  }

  #mayGoOn(): boolean {
    return !this.#ended && this.#started;
  }

  /** Whether to send nothing for a moment, to keep to the rate. */
  #pauses(): boolean {
    if (this.#cancelPause !== null) return true;
    const aheadMs = this.#paidUntilMs - this.#parts.runtime.now();
    if (aheadMs <= AHEAD_MS) return false;
    this.#cancelPause = this.#parts.runtime.timer(aheadMs, () => {
      this.#cancelPause = null;
      void this.#pump();
    });
    return true;
  }

  async #pump(): Promise<void> {
    if (this.#pumping) return;
    this.#pumping = true;
    const { runtime, transport } = this.#parts;
    const reader = this.#reader!;
    const { meta, sizeBytes } = reader.snapshot;
    try {
      while (
        this.#mayGoOn() &&
        this.#sent < sizeBytes &&
        this.#sent - this.#acked < WINDOW_BYTES &&
        !this.#pauses()
      ) {
        const offset = this.#sent;
        const askedMs = runtime.now();
        const content = await reader.read(offset, CHUNK_BYTES);
        const nowMs = runtime.now();
        this.progressMs = Math.min(nowMs, this.progressMs + nowMs - askedMs);
        // The transfer started again while the disk was read, and has another position now.
        if (!this.#mayGoOn() || this.#sent !== offset) continue;
        const out = new ByteWriter(content.length + 64);
        const chunk = { leaderTerm: this.#term, index: meta.index, term: meta.term, offset };
        encodeSnapshotChunk(out, chunk, content);
        if (!transport.send(this.#peer, Lane.bulk, [out.buffer.subarray(0, out.position)])) break;
        this.#sent = offset + content.length;
        this.#paidUntilMs = Math.max(this.#paidUntilMs, runtime.now()) + content.length / BYTES_PER_MS;
        transport.flush();
      }
    } catch {
      this.end(false);
    } finally {
      this.#pumping = false;
    }
  }
}
