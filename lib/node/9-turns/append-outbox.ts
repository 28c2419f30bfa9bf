import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Lane, MAX_PEER_BODY_BYTES } from '../../../protocol/constants.ts';
import { encodeAppendHeader, encodeMessage } from '../../../protocol/peer/peer-codec.ts';
import { recordBodyBytes, recordBytes, recordTerm } from '../../../protocol/record.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import type { Append, Index, Message, NodeId } from '../../core/types.ts';
import type { LogSlice, LogStore } from '../../log/log-store.ts';
import type { Transport } from '../../transport/transport.ts';
import type { Applier } from '../3-apply-writes/apply/applier.ts';
import type { EntryCache } from '../2-batch-writes/entry-cache.ts';
import type { LinkChecks } from '../3-apply-writes/links/link-checks.ts';

/** Repeating a smaller append costs no more than a heartbeat. */
const MIN_UNREPEATED_BYTES = 1024;

export interface PeerSenderDeps {
  readonly core: Pick<RaftCore, 'progressOf'>;
  readonly links: Pick<LinkChecks, 'of' | 'needsDataLane'>;
  readonly log: LogStore;
  readonly transport: Transport;
  /** Called when entries up to `last` have been sent to `peer`. */
  onAppendSent(peer: NodeId, last: Index): void;
  readonly cache: Pick<EntryCache, 'first' | 'last' | 'send'>;
  readonly applier: Pick<Applier, 'applied'>;
  readonly failed: (error: Error) => void;
}

/**
 * Appends on their way to one follower, in the order that the core decided on. Their records are usually in memory. For
 * a follower that is far behind, they are read from disk, and later appends wait.
 */
export class AppendOutbox {
  readonly #peer: NodeId;
  readonly #deps: PeerSenderDeps;
  #queue: Append[] = [];
  readonly #header = new ByteWriter(64);
  #reading = false;
  #generation = 0;
  /** The last large append on this connection, and the lane's `totalBytes` after it. */
  #lastLarge: Append | null = null;
  #lastLargeEnd = 0;

  constructor(peer: NodeId, deps: PeerSenderDeps) {
    this.#peer = peer;
    this.#deps = deps;
  }

  push(message: Append): void {
    if (this.#reading || this.#queue.length > 0 || !this.#trySend(message)) {
      this.#queue.push(message);
      this.#pump();
    }
  }

  /** Drops all appends, because their term or their connection is over. */
  clear(): void {
    this.#queue = [];
    this.#lastLarge = null;
    this.#generation++;
  }

  #trySend(message: Append): boolean {
    const { cache } = this.#deps;
    if (message.last > message.prevIndex && cache.first > message.prevIndex + 1) return false;
    // A leader of a later term may have replaced the tail meanwhile. Then this append is no longer needed.
    if (message.last > cache.last) return true;
    cache.send(this.#peer, message.prevIndex + 1, message.last, (records) => this.#write(message, records));
    return true;
  }

  /** Returns the data lane's `totalBytes` after the append; null if the append was not queued. */
  #write(message: Append, records: Uint8Array[]): number | null {
    let bytes = 0;
    for (const part of records) bytes += part.length;
    if (bytes >= MIN_UNREPEATED_BYTES && this.#isInTransit(message)) return null;
    const header = this.#header;
    header.clear();
    encodeAppendHeader(message, bytes, message.last - message.prevIndex, header);
    const { transport } = this.#deps;
    if (!transport.send(this.#peer, Lane.data, [header.buffer.subarray(0, header.position), ...records]))
      return null;
    const end = transport.totalBytes(this.#peer, Lane.data);
    if (bytes >= MIN_UNREPEATED_BYTES) {
      this.#lastLarge = message;
      this.#lastLargeEnd = end;
    }
    this.#deps.onAppendSent(this.#peer, message.last);
    return end;
  }

  /**
   * Whether `message` repeats an append that has not arrived yet. The core repeats a probe with each heartbeat, and on a
   * narrow link, the copies would delay all later entries many times as long as the first one takes.
   */
  #isInTransit({ term, prevIndex, last }: Append): boolean {
    const { core, links } = this.#deps;
    const sent = this.#lastLarge;
    if (sent?.prevIndex !== prevIndex || sent.term !== term) return false;
    if (sent.last !== last && core.progressOf(this.#peer)?.state !== 'probe') return false;
    return (links.of(this.#peer)?.data.settledBytes ?? Infinity) < this.#lastLargeEnd;
  }

  #pump(): void {
    while (!this.#reading && this.#queue.length > 0) {
      const message = this.#queue[0]!;
      if (this.#trySend(message)) this.#queue.shift();
      else this.#read(message);
    }
  }

  #read(message: Append): void {
    const { cache, log, transport } = this.#deps;
    this.#reading = true;
    const generation = this.#generation;
    // Records that are still in memory may not be on disk yet: their write may be requested later than this read.
    const last = Math.min(message.last, cache.first - 1);
    log.read(message.prevIndex + 1, last, MAX_PEER_BODY_BYTES).then(
      (slice) => {
        this.#reading = false;
        if (generation === this.#generation && slice.first === message.prevIndex + 1) {
          this.#write({ ...message, last: slice.last }, [slice.bytes]);
          transport.flush();
          if (slice.last < message.last) this.#queue[0] = restAfter(message, slice);
          else this.#queue.shift();
        }
        this.#pump();
      },
      (error: unknown) => {
        this.#reading = false;
        if (generation === this.#generation) this.#failed(message, error as Error);
        this.#pump();
      },
    );
  }

  /**
   * Drops an append that could not be read. The follower notices the gap at the next message, and the core starts over.
   */
  #failed(message: Append, error: Error): void {
    const first = message.prevIndex + 1;
    const isCompacted = error instanceof RangeError;
    // The error does not say which entry is unreadable, so read the first one alone: if that fails, it is the
    // unreadable one.
    if (!isCompacted && message.last > first) {
      this.#queue[0] = { ...message, last: first };
      return;
    }
    this.#queue.shift();
    // If the entry is applied, a new snapshot replaces it. If not, this node has no other copy of it, and would keep
    // leading without committing anything. So it stops: its next start finds out what is left of its log, and lets other
    // nodes help.
    if (!isCompacted && first > this.#deps.applier.applied) this.#deps.failed(error);
  }
}

/** Returns what remains of `message` after `slice`. */
function restAfter(message: Append, { bytes, last }: LogSlice): Append {
  let prevTerm = 0;
  for (let at = 0; at < bytes.length; at += recordBytes(recordBodyBytes(bytes, at)))
    prevTerm = recordTerm(bytes, at);
  return { ...message, prevIndex: last, prevTerm };
}

/** Encodes the core's messages, and sends each on its lane. */
export class PeerSender {
  readonly #deps: PeerSenderDeps;
  readonly #appends = new Map<NodeId, AppendOutbox>();
  /** Each message is encoded here; the transport copies it. */
  readonly #frame = new ByteWriter(256);

  constructor(deps: PeerSenderDeps) {
    this.#deps = deps;
  }

  /** Returns false if the message cannot leave because there is no connection. */
  send(to: NodeId, message: Message): boolean {
    if (message.kind === 'append') {
      this.#appendsTo(to).push(message);
      return true;
    }
    const out = this.#frame;
    out.clear();
    encodeMessage(message, out);
    // `lostLog` must arrive after every ack from before the loss. Otherwise the leader would receive again what it must
    // forget (quarantine.ts).
    const lane = message.kind === 'appendAck' || message.kind === 'lostLog' ? Lane.data : Lane.control;
    const { links, transport } = this.#deps;
    const frame = [out.buffer.subarray(0, out.position)];
    const isSent = transport.send(to, lane, frame);
    return (links.needsDataLane(to, message, isSent) && transport.send(to, Lane.data, frame)) || isSent;
  }

  /** Drops the appends that wait for `peer`, because the connection to it is lost. */
  lost(peer: NodeId): void {
    this.#appends.get(peer)?.clear();
  }

  /** Drops every append that waits, because leadership is over. */
  clear(): void {
    for (const appends of this.#appends.values()) appends.clear();
  }

  #appendsTo(peer: NodeId): AppendOutbox {
    let appends = this.#appends.get(peer);
    if (appends === undefined) {
      appends = new AppendOutbox(peer, this.#deps);
      this.#appends.set(peer, appends);
    }
    return appends;
  }
}
