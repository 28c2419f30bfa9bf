import { Lane, PeerKind, SnapshotStatus } from '../../../../protocol/constants.ts';
import { peerFrame } from '../../../../protocol/peer/peer-frame.ts';
import {
  decodeSnapshotAck,
  encodeSnapshotBegin,
  type SnapshotAck,
  snapshotChunkFrame,
} from '../../../../protocol/peer/peer-transfer.ts';
import type { Index, NodeId, Term } from '../../../core/types.ts';
import type { SnapshotReader } from '../../../log/log-store.ts';
import { encodePageList } from '../../../log/pages/named-pages.ts';
import { streamBytesOf } from '../../../log/snapshots/snapshot-file.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { PeerFrames } from '../../0-base/hooks/hooks.ts';
import type { TransferNotices } from './transfer-notices.ts';
import type { AnswerCheck } from '../answers/answer-check.ts';

/** Most transfers at a time. Each of them takes bandwidth from entries that clients are waiting for. */
const MAX_TRANSFERS = 2;
const CHUNK_BYTES = 256 << 10;
/** Page files are gigabytes, and each chunk costs both sides a call to their snapshot thread. */
const PAGE_CHUNK_BYTES = 4 * CHUNK_BYTES;
/**
 * Most bytes that are sent and not acknowledged. It is the only limit: the follower's disk sets the pace, and is kept
 * busy while this node has a long turn.
 */
const WINDOW_BYTES = 16 * CHUNK_BYTES;
/** This node reads on while the follower syncs a page file. A follower drops what exceeds 16 MiB. */
const PAGE_WINDOW_BYTES = 12 * PAGE_CHUNK_BYTES;

export type SendingDeps = Pick<
  CommonDeps,
  'core' | 'holds' | 'log' | 'transport' | 'runtime' | 'electionTimeoutMs' | 'wake'
> & {
  readonly transferNotices: Pick<TransferNotices, 'handle' | 'isServed' | 'pinned'>;
  readonly answers: Pick<AnswerCheck, 'tailsThrough'>;
};

/** The newest snapshot on its way to one follower. */
class Transfer {
  /** Null while the file is being opened. */
  reader: SnapshotReader | null = null;
  /**
   * The log must not be compacted past this index meanwhile. It is set only when the follower has answered, so that a
   * follower that is gone does not prevent compaction.
   */
  pinned: Index = Infinity;
  /** Offset of the next chunk; null until the follower has said where to start. */
  next: number | null = null;
  acked = 0;
  /** See `SnapshotManifest.damagedSlots`. */
  damagedSlots: number[] = [];
  isReading = false;
  /**
   * Buffers of the chunks that the socket may still read; `spare` has those of earlier chunks. They are
   * reused because allocation would dominate the cost of a transfer.
   */
  sent: { readonly end: number; readonly memory: SharedArrayBuffer }[] = [];
  readonly spare: SharedArrayBuffer[] = [];
  /** When the transfer last made progress. It moves with every ack, and while this node waits for its own disk. */
  progressMs = 0;
}

/**
 * Sends a leader's newest snapshot to the followers that need it: on the bulk lane, a few chunks ahead of their acks,
 * and to few of them at a time. A follower reports how far it has got, so an interrupted transfer continues where it was.
 * A transfer is given up for lack of progress, never for taking long, and is not started again at once.
 */
export class SnapshotTransfers {
  readonly peerFrames: PeerFrames = {
    kinds: [PeerKind.snapshotAck],
    handle: (from, _kind, ...frame) => {
      const ack = decodeSnapshotAck(...frame);
      if (ack.status === SnapshotStatus.elsewhere) this.#deps.transferNotices.handle(from, ack);
      else this.acked(from, ack);
    },
  };
  readonly #deps: SendingDeps;
  readonly #transfers = new Map<NodeId, Transfer>();
  /** When the last transfer to each follower failed. */
  readonly #failedMs = new Map<NodeId, number>();
  /** Followers that wait for a transfer, in the order in which they asked, and whether each has a state that is up to date. */
  readonly #waiting = new Map<NodeId, boolean>();
  /** The waiting followers to which an earlier leader is still sending a snapshot. */
  readonly #served = new Set<NodeId>();
  /** The term in which this node leads, or 0. The core's may be later already, until the next turn calls `resign`. */
  #term: Term = 0;

  constructor(deps: SendingDeps) {
    this.#deps = deps;
  }

  /** Number of transfers in progress. */
  get active(): number {
    return this.#transfers.size;
  }

  /** A follower needs the entries after this index as soon as it has its snapshot. Infinity if no follower does. */
  get pinned(): Index {
    const elsewhere = this.#deps.transferNotices.pinned;
    return Math.min(elsewhere, ...Array.from(this.#transfers.values(), ({ pinned }) => pinned));
  }

  /** Returns how much of a snapshot `peer` has received; 0 if none is being sent to it. */
  ackedBytesOf(peer: NodeId): number {
    return this.#transfers.get(peer)?.acked ?? 0;
  }

  /** Returns the size of the snapshot that is being sent to `peer`, with its page files; 0 if none is. */
  totalBytesOf(peer: NodeId): number {
    const snapshot = this.#transfers.get(peer)?.reader?.snapshot;
    return snapshot === undefined ? 0 : streamBytesOf(snapshot);
  }

  /** Whether a transfer to `peer` would start at once. */
  isFreeFor(peer: NodeId): boolean {
    const { electionTimeoutMs, runtime, transferNotices } = this.#deps;
    if (this.#transfers.has(peer) || this.#transfers.size >= MAX_TRANSFERS) return false;
    if (this.#waiting.size > 0 || transferNotices.isServed(peer)) return false;
    return runtime.now() - (this.#failedMs.get(peer) ?? -Infinity) >= electionTimeoutMs;
  }

  /** Called when the follower `peer` needs entries that are compacted away, or wants to replace the state that it has. */
  send(peer: NodeId, hasState = false): void {
    const { role, term } = this.#deps.core;
    this.#term = role === 'leader' ? term : 0;
    // The current transfer is left to finish. Its snapshot is sufficient, because the log after it is kept.
    if (this.#transfers.has(peer)) return;
    this.#waiting.set(peer, hasState);
    this.#startDue();
  }

  acked(peer: NodeId, { index, term, status, nextOffset }: SnapshotAck): void {
    const transfer = this.#transfers.get(peer);
    const meta = transfer?.reader?.snapshot.meta;
    if (transfer === undefined || meta?.index !== index || meta.term !== term) return;
    if (status !== SnapshotStatus.more) {
      this.#end(peer, status === SnapshotStatus.installed);
      return;
    }
    transfer.progressMs = this.#deps.runtime.now();
    transfer.pinned = index;
    transfer.acked = nextOffset;
    transfer.next ??= nextOffset;
    while ((transfer.sent[0]?.end ?? Infinity) <= nextOffset)
      transfer.spare.push(transfer.sent.shift()!.memory);
    void this.#sendChunks(peer, transfer);
  }

  /** Announces the snapshot, again whenever the lane comes up. The answer contains the offset at which to start. */
  announce(peer: NodeId): void {
    const { transport } = this.#deps;
    const transfer = this.#transfers.get(peer);
    if (!transfer?.reader) return;
    transfer.next = null;
    transfer.sent = [];
    const { meta, sizeBytes, digest, pages } = transfer.reader.snapshot;
    const tails = this.#deps.answers.tailsThrough(meta.index);
    const manifest = {
      leaderTerm: this.#term,
      meta,
      sizeBytes,
      digest,
      ...(pages && { pageList: encodePageList(pages) }),
      ...(transfer.damagedSlots.length > 0 && { damagedSlots: transfer.damagedSlots }),
      ...(tails.length > 0 && { tails }),
    };
    transport.send(peer, Lane.bulk, peerFrame(encodeSnapshotBegin, manifest));
    transport.flush();
  }

  /**
   * Called when this node no longer leads. Transfers of page files continue, because no other node could
   * resume them.
   */
  resign(): void {
    this.#term = 0;
    this.#waiting.clear();
    this.#served.clear();
    for (const [peer, { pinned, reader }] of [...this.#transfers])
      if (pinned === Infinity || reader?.snapshot.pages === undefined || this.#mustNotComplete)
        this.#end(peer, false);
    this.#failedMs.clear();
  }

  /** Ends all transfers. */
  stop(): void {
    this.resign();
    for (const peer of [...this.#transfers.keys()]) this.#end(peer, false);
  }

  /**
   * Called periodically. Gives up transfers that have made no progress for `timeoutMs`, and starts those that have
   * waited long enough.
   */
  sweep(timeoutMs: number): void {
    const { runtime, transport } = this.#deps;
    if (this.#term === 0 && this.#mustNotComplete) this.stop();
    for (const [peer, { reader, isReading, progressMs }] of [...this.#transfers]) {
      // This node's own disk may be busy for a long time with a new snapshot of some GB. That is not the follower's fault.
      if (reader === null || isReading || runtime.now() - progressMs <= timeoutMs) continue;
      this.#end(peer, false);
      // Perhaps the connection itself no longer works.
      transport.renew(peer, Lane.bulk);
    }
    this.#startDue();
  }

  get #mustNotComplete(): boolean {
    return this.#deps.holds.stopsSending('completion');
  }

  #startDue(): void {
    const { core, electionTimeoutMs, runtime, transferNotices, wake } = this.#deps;
    for (const [peer, hasState] of this.#waiting) {
      if (transferNotices.isServed(peer)) {
        this.#served.add(peer);
        continue;
      }
      if (this.#served.delete(peer)) {
        // The core finds out whether that transfer has succeeded.
        this.#waiting.delete(peer);
        core.snapshotFinished(peer);
        wake();
        continue;
      }
      if (this.#transfers.size >= MAX_TRANSFERS) return;
      if (runtime.now() - (this.#failedMs.get(peer) ?? -Infinity) < electionTimeoutMs) continue;
      if (!hasState && this.#deps.holds.repair.delaysTransferTo(peer)) continue;
      this.#waiting.delete(peer);
      void this.#start(peer, hasState);
    }
  }

  async #start(peer: NodeId, hasState: boolean): Promise<void> {
    const { snapshots } = this.#deps.log;
    const transfer = new Transfer();
    this.#transfers.set(peer, transfer);
    const { latest } = snapshots;
    const damaged = this.#deps.holds.repair.filesToSendDamaged(peer, hasState);
    transfer.damagedSlots = (latest?.pages ?? []).flatMap(({ number, slot }) =>
      damaged.includes(number) ? slot : [],
    );
    // Slot 0 stands for lost values that are in no file. The peer may still have them, so it must save its state first.
    if (this.#deps.holds.repair.hasGaps) transfer.damagedSlots.push(0);
    transfer.reader = latest && (await snapshots.open(latest, transfer.damagedSlots).catch(() => null));
    transfer.progressMs = this.#deps.runtime.now();
    if (this.#transfers.get(peer) !== transfer) release(transfer);
    else if (transfer.reader === null) this.#end(peer, false);
    else this.announce(peer);
  }

  #end(peer: NodeId, isInstalled: boolean): void {
    const { core, runtime, wake } = this.#deps;
    release(this.#transfers.get(peer)!);
    this.#transfers.delete(peer);
    if (isInstalled) this.#failedMs.delete(peer);
    else this.#failedMs.set(peer, runtime.now());
    wake();
    core.snapshotFinished(peer);
    this.#startDue();
  }

  /** Sends chunks until the window is full. */
  async #sendChunks(peer: NodeId, transfer: Transfer): Promise<void> {
    const { runtime, transport } = this.#deps;
    const reader = transfer.reader!;
    const { meta } = reader.snapshot;
    const sizeBytes = streamBytesOf(reader.snapshot);
    while (!transfer.isReading) {
      const offset = transfer.next;
      if (offset === null || offset >= sizeBytes) return;
      const isInPages = offset >= reader.snapshot.sizeBytes;
      if (offset - transfer.acked >= (isInPages ? PAGE_WINDOW_BYTES : WINDOW_BYTES)) return;
      const askedMs = runtime.now();
      transfer.isReading = true;
      const maxBytes = isInPages ? PAGE_CHUNK_BYTES : CHUNK_BYTES;
      const spare = transfer.spare.pop();
      const memory = spare?.byteLength === maxBytes ? spare : new SharedArrayBuffer(maxBytes);
      const content = await reader.read(offset, maxBytes, memory).catch(() => null);
      transfer.isReading = false;
      if (this.#transfers.get(peer) !== transfer) return;
      if (content === null) {
        this.#end(peer, false);
        return;
      }
      const nowMs = runtime.now();
      transfer.progressMs = Math.min(nowMs, transfer.progressMs + nowMs - askedMs);
      // The transfer started again while the disk was read, and has another position now.
      if (transfer.next !== offset) continue;
      const chunk = { leaderTerm: this.#term, index: meta.index, term: meta.term, offset };
      if (!transport.send(peer, Lane.bulk, snapshotChunkFrame(chunk, content))) return;
      transfer.next = offset + content.length;
      transfer.sent.push({ end: transfer.next, memory });
      transport.flush();
    }
  }
}

function release({ reader }: Transfer): void {
  // It no longer matters whether the file could be closed.
  reader?.close().catch(() => undefined);
}
