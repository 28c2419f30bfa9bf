import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Lane } from '../../../../protocol/constants.ts';
import { peerFrame } from '../../../../protocol/peer/peer-frame.ts';
import {
  decodeBrokenLink,
  encodeMessages,
  type MessagesFrame,
  MessagesType,
} from '../../../../protocol/peer/peer-messages.ts';
import type { NodeId } from '../../../core/types.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import { BrokenLinks } from './broken-links.ts';

/** A batch is sent as soon as it reaches this size, so that it stays below the size limit of peer frames. */
const BATCH_BYTES = 256 << 10;
/** The transport copies frames of less than 32 KiB, so the buffer of such a frame can be reused. */
const REUSED_BYTES = 16 << 10;
const PROBE_INTERVAL_MS = 500;
/** A connection is replaced when this many probes in a row have not been acknowledged. */
const MAX_UNANSWERED_PROBES = 10;
/** A connected member counts as unreachable after this many unanswered probes. */
const UNREACHED_PROBES = 4;

export type PeerStreamsDeps = Pick<
  CommonDeps,
  'id' | 'core' | 'connected' | 'registry' | 'runtime' | 'transport'
>;

/** What this node has received from one peer. */
interface IncomingStream {
  readonly stream: number;
  /** All batches up to this one were either received or reported as a gap. */
  batch: number;
  /** False once the peer has announced its last batch, or its disappearance has been reported as a gap. */
  isOpen: boolean;
  /** When the peer was disconnected; `Infinity` if it has sent a frame since. */
  downSinceMs: number;
}

/**
 * Sends this node's direct messages to all other members in numbered batches, and detects gaps in theirs. Nothing is
 * retransmitted. Probes follow the batches, so that a receiver also detects the loss of the last batch, and the sender
 * detects a dead connection. No timer runs once all connected peers have acknowledged the latest batch.
 */
export class PeerStreams {
  readonly brokenLinks: BrokenLinks;
  readonly #deps: PeerStreamsDeps;
  readonly #onGap: () => void;
  readonly #out = new ByteWriter(64);
  readonly #incoming = new Map<NodeId, IncomingStream>();
  /** By connected peer: the latest batch number that it has acknowledged, and the probes sent since its last ack. */
  readonly #acks = new Map<NodeId, { readonly batch: number; unanswered: number }>();
  #stream = 0;
  /** The number of the latest batch; 0 if this node has published nothing. */
  #batch = 0;
  #unsent: Uint8Array[] = [];
  #unsentBytes = 0;
  #cancelTimer: (() => void) | null = null;

  constructor(deps: PeerStreamsDeps, onGap: () => void) {
    this.brokenLinks = new BrokenLinks(deps);
    this.#deps = deps;
    this.#onGap = onGap;
  }

  /** Adds a message to the next batch. Its bytes must not change. */
  add(message: Uint8Array): void {
    this.#unsent.push(message);
    this.#unsentBytes += message.length;
    if (this.#unsentBytes >= BATCH_BYTES) this.flush();
  }

  flush(): void {
    if (this.#unsent.length === 0) return;
    if (this.#batch++ === 0) this.#stream = this.#deps.runtime.random();
    this.#sendToAll(MessagesType.batch, this.#unsent);
    this.#unsent = [];
    this.#unsentBytes = 0;
    this.#checkLater();
  }

  /** Accounts for a frame of a peer, and returns whether its messages are to be delivered. */
  accept(from: NodeId, frame: MessagesFrame): boolean {
    const { type, stream, batch } = frame;
    if (type === MessagesType.ack) {
      if (stream === this.#stream) this.#acks.set(from, { batch, unanswered: 0 });
      return false;
    }
    if (type === MessagesType.unreached) {
      this.#handleUnreached(from, frame);
      return false;
    }
    this.brokenLinks.noteRepair(from);
    if (type === MessagesType.probe) this.#send(from, Lane.control, { ...frame, type: MessagesType.ack });
    let known = this.#incoming.get(from);
    if (known?.stream !== stream) {
      if (known?.isOpen === true) this.#onGap();
      this.#incoming.set(from, (known = { stream, batch: 0, isOpen: true, downSinceMs: Infinity }));
    }
    known.isOpen = type !== MessagesType.end;
    known.downSinceMs = Infinity;
    // A connection that has been replaced may still deliver earlier batches.
    if (batch <= known.batch) return false;
    if (type !== MessagesType.batch || batch > known.batch + 1) this.#onGap();
    known.batch = batch;
    return type === MessagesType.batch;
  }

  #handleUnreached(from: NodeId, frame: MessagesFrame): void {
    const { origin, target } = decodeBrokenLink(frame);
    if (target !== this.#deps.id) {
      if (from === origin) this.brokenLinks.passOn(target, frame);
      return;
    }
    // Only the acknowledgement may have been lost. A batch that is merely late is still delivered.
    const known = this.#incoming.get(origin);
    if (known?.stream === frame.stream && known.batch >= frame.batch) return;
    if (this.brokenLinks.noteLoss(origin, frame)) this.#onGap();
  }

  peerUp(peer: NodeId): void {
    this.brokenLinks.noteRepair(peer);
    this.#acks.delete(peer);
    this.#probe(peer);
  }

  peerDown(peer: NodeId): void {
    this.#acks.delete(peer);
    const known = this.#incoming.get(peer);
    if (known === undefined) return;
    known.downSinceMs = this.#deps.runtime.now();
    this.#checkLater();
  }

  /** Sends the remaining messages, and tells the peers that no more follow. */
  close(): void {
    this.flush();
    if (this.#batch > 0) this.#sendToAll(MessagesType.end, []);
    this.#cancelTimer?.();
    // A dummy cancel function keeps `#checkLater` from starting another timer.
    this.#cancelTimer = () => undefined;
  }

  #sendToAll(type: MessagesType, messages: readonly Uint8Array[]): void {
    const { id, core, registry, transport } = this.#deps;
    const out = this.#out;
    encodeMessages(out, { type, stream: this.#stream, batch: this.#batch, messages });
    const frame = [out.buffer.subarray(0, out.position)];
    for (const { id: peer } of core.config.members)
      if (peer !== id && registry.factsOf(peer) !== undefined) transport.send(peer, Lane.messages, frame);
    if (out.position > REUSED_BYTES) out.leave(REUSED_BYTES);
    else out.clear();
    transport.flush();
  }

  #send(peer: NodeId, lane: Lane, fields: Omit<MessagesFrame, 'messages'>): void {
    const { transport } = this.#deps;
    transport.send(peer, lane, peerFrame(encodeMessages, { ...fields, messages: [] }));
    transport.flush();
  }

  /** Sends a probe unless the peer has acknowledged the latest batch. */
  #probe(peer: NodeId): void {
    const { registry, transport } = this.#deps;
    const ack = this.#acks.get(peer) ?? { batch: 0, unanswered: 0 };
    if (ack.batch === this.#batch || registry.factsOf(peer) === undefined) return;
    this.#acks.set(peer, ack);
    if (++ack.unanswered % MAX_UNANSWERED_PROBES === 0) transport.renew(peer, Lane.messages);
    this.#send(peer, Lane.messages, { type: MessagesType.probe, stream: this.#stream, batch: this.#batch });
    this.#checkLater();
  }

  #isUnreached(peer: NodeId): boolean {
    if (this.#batch === 0 || peer === this.#deps.id) return false;
    return !this.#deps.connected.has(peer) || (this.#acks.get(peer)?.unanswered ?? 0) >= UNREACHED_PROBES;
  }

  #checkLater(): void {
    this.#cancelTimer ??= this.#deps.runtime.timer(PROBE_INTERVAL_MS, () => this.#check(), true);
  }

  #check(): void {
    const { connected, core, runtime } = this.#deps;
    this.#cancelTimer = null;
    // Nodes that are not members receive no batches, so a probe would only make them report gaps.
    for (const { id } of core.config.members) {
      if (connected.has(id)) this.#probe(id);
      if (this.#isUnreached(id) && !this.brokenLinks.report(id, { stream: this.#stream, batch: this.#batch }))
        this.#checkLater();
    }
    for (const [peer, known] of this.#incoming) {
      if (known.isOpen && known.downSinceMs < Infinity) {
        // The `end` frame of an orderly shutdown uses another connection, and may arrive after the disconnection.
        if (runtime.now() - known.downSinceMs < PROBE_INTERVAL_MS / 2) this.#checkLater();
        else {
          known.isOpen = false;
          this.#onGap();
        }
      }
      if (!known.isOpen && !core.config.members.some(({ id }) => id === peer)) this.#incoming.delete(peer);
    }
  }
}
