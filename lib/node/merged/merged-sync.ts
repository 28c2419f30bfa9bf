import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Lane, PeerKind } from '../../../protocol/constants.ts';
import { encodeMerged, encodeMergedProbe, type MergedProbe } from '../../../protocol/peer/peer-merged.ts';
import type { NodeId } from '../../core/types.ts';
import type { MergedData } from '../../merge/index.ts';
import type { Transport } from '../../transport/transport.ts';
import type { Runtime } from '../../util/runtime.ts';
import type { Journal } from './journal.ts';

/** Pause between two comparisons with a node that is not known to be equal. */
const COMPARE_EVERY_MS = 3_000;
/** The most that one answer to a question carries. The next question asks for the rest. */
const ANSWER_BYTES: number = 256 << 10;
/**
 * The least time between two messages with changes. Changes in between go with the next message. Otherwise, each call
 * of a client that waits for its answers would cost every node a message.
 */
const SPREAD_EVERY_MS = 10;
/** The transport copies parts that are shorter than this. */
const COPIED_BYTES: number = 32 << 10;

/** The last comparison of this node's data with that of another one. Both numbers are versions of this node's state. */
interface Standing {
  /** The version that was last described to the other node. */
  told: number;
  /** The version at which both nodes had the same data. */
  equal: number;
}

interface SyncParts {
  readonly data: MergedData;
  readonly journal: Journal;
  readonly transport: Pick<Transport, 'send' | 'flush'>;
  readonly runtime: Runtime;
  readonly probes: LaneProbes;
  /** Nodes that are connected and understand merged data. */
  peers(): readonly NodeId[];
  /** Called with a description of what a node has. For this node itself, that covers only data on the disk. */
  readonly heard: (from: NodeId, question: Uint8Array) => void;
  /** Called when another node has seen the same changes but has another state. */
  differs(peer: NodeId): void;
  /** Called periodically after changes. Returns whether there is more to do. */
  keepHouse(): boolean;
  readonly id: NodeId;
}

/**
 * Synchronises the merged data of all nodes. Each change is sent to all others within `SPREAD_EVERY_MS`. Lost changes
 * are found by questions: a node describes what it has, and gets what it lacks. Nodes that know that they are equal
 * send nothing.
 */
export class MergedSync {
  readonly #parts: SyncParts;
  readonly #standings = new Map<NodeId, Standing>();
  readonly #frame = new ByteWriter(4096);
  /** Changes that wait for the next message. */
  readonly #unsent = new ByteWriter(1024);
  #cancelPause: (() => void) | null = null;
  #version = 1;
  #cancelTimer: (() => void) | null = null;
  #isClosed = false;

  constructor(parts: SyncParts) {
    this.#parts = parts;
  }

  /** Whether `peer` had the same data as this node when they last compared it, and nothing has changed since. */
  isEqual(peer: NodeId): boolean {
    return this.#standings.get(peer)?.equal === this.#version;
  }

  /** Called when the data has changed here, whichever node changed it. */
  changed(): void {
    this.#version++;
    this.#wait();
  }

  /** Sends changes that this node has made, and that are on its disk, to all others. */
  spread(changes: readonly Uint8Array[]): void {
    for (const part of changes) this.#unsent.bytes(part);
    if (this.#cancelPause === null || this.#unsent.position >= ANSWER_BYTES) this.#sendChanges();
  }

  readonly #sendChanges = (): void => {
    this.#cancelPause?.();
    this.#cancelPause = null;
    const unsent = this.#unsent;
    if (unsent.position === 0) return;
    const { runtime, transport } = this.#parts;
    const frame = this.#encode(PeerKind.mergedChanges, [unsent.buffer.subarray(0, unsent.position)]);
    if (unsent.buffer.length > ANSWER_BYTES) unsent.leave(1024);
    else unsent.clear();
    // A node whose queue is full gets nothing now, but notices later that something is missing.
    for (const peer of this.#parts.peers()) transport.send(peer, Lane.data, [frame]);
    transport.flush();
    if (!this.#isClosed) this.#cancelPause = runtime.timer(SPREAD_EVERY_MS, this.#sendChanges);
  };

  /** Called when a connection to a node has been made. */
  reached(peer: NodeId): void {
    this.#standings.set(peer, { told: 0, equal: 0 });
    this.ask(peer);
    this.#wait();
  }

  lost(peer: NodeId): void {
    this.#standings.delete(peer);
  }

  /** Sends a node a description of what this one has, once that is on the disk. */
  ask(peer: NodeId, question: Uint8Array = this.#parts.data.question()): void {
    const { heard, id, journal, transport } = this.#parts;
    this.#standingOf(peer).told = this.#version;
    void journal.synced().then(() => {
      if (this.#isClosed) return;
      heard(id, question);
      transport.send(peer, Lane.control, [this.#encode(PeerKind.mergedQuestion, [question])]);
      this.#parts.probes.follow(peer, Lane.control);
      transport.flush();
    });
  }

  /** Called with a description of what another node has. Sends what that node lacks. */
  answer(peer: NodeId, question: Uint8Array): void {
    const { data, heard, transport } = this.#parts;
    heard(peer, question);
    const standing = this.#standingOf(peer);
    const missing = data.answer(question, ANSWER_BYTES);
    if (missing !== null) {
      transport.send(peer, Lane.bulk, [this.#encode(PeerKind.mergedChanges, [missing])]);
      this.#parts.probes.follow(peer, Lane.bulk);
      transport.flush();
    }
    const { leads, differs } = data.compare(question);
    if (missing === null && !leads) standing.equal = this.#version;
    if (differs) this.#parts.differs(peer);
    // The other node must learn that nothing is missing, or it would keep asking. It is told only once: if that message
    // is lost, the next comparison follows.
    if ((missing === null || leads) && standing.told !== this.#version) this.ask(peer);
    this.#wait();
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelTimer?.();
    this.#sendChanges();
  }

  #standingOf(peer: NodeId): Standing {
    let standing = this.#standings.get(peer);
    if (standing === undefined) this.#standings.set(peer, (standing = { told: 0, equal: 0 }));
    return standing;
  }

  /** Schedules the next comparison, unless all connected nodes are equal. */
  #wait(): void {
    if (this.#cancelTimer !== null || this.#isClosed) return;
    this.#cancelTimer = this.#parts.runtime.timer(COMPARE_EVERY_MS, this.#compare);
  }

  readonly #compare = (): void => {
    this.#cancelTimer = null;
    if (this.#isClosed) return;
    const hasMore = this.#parts.keepHouse();
    const apart = this.#parts.peers().filter((peer) => !this.isEqual(peer));
    for (const peer of apart) this.ask(peer);
    if (hasMore || apart.length > 0) this.#wait();
  };

  /** Returns a frame, which is valid until the next one is encoded unless it is long. */
  #encode(
    kind: typeof PeerKind.mergedQuestion | typeof PeerKind.mergedChanges,
    parts: readonly Uint8Array[],
  ): Uint8Array {
    const out = this.#frame;
    out.clear();
    encodeMerged(out, kind, parts);
    return out.position < COPIED_BYTES ? out.buffer.subarray(0, out.position) : out.take();
  }
}

/** A probe may wait behind a snapshot on a slow network. So the patience doubles each time, up to this factor. */
const MAX_PATIENCE = 32;

interface LaneProbesParts {
  readonly transport: Pick<Transport, 'send' | 'flush' | 'renew'>;
  readonly runtime: Runtime;
  readonly patienceMs: number;
  /** Whether a peer answers probes. */
  readonly answers: (peer: NodeId) => boolean;
}

/**
 * Finds connections that carry no merged data. After a partition, TCP may take minutes to send again. Raft's own messages
 * reveal that (`DeadConnectionDetector`), but followers send each other none, and the bulk lane carries none at all. So
 * a probe follows the merged data on its lane, and if the peer does not confirm it in time, the connection is replaced.
 */
export class LaneProbes {
  readonly #parts: LaneProbesParts;
  /** By peer and lane: ends the wait for the confirmation, and how often none has come. */
  readonly #probes = new Map<string, { cancel: (() => void) | null; missed: number }>();

  constructor(parts: LaneProbesParts) {
    this.#parts = parts;
  }

  /** Called after something was sent on a lane, before the transport is flushed. */
  follow(peer: NodeId, lane: Lane): void {
    const { answers, patienceMs, runtime, transport } = this.#parts;
    const key = `${peer} ${lane}`;
    const probe = this.#probes.get(key) ?? { cancel: null, missed: 0 };
    if (probe.cancel !== null || !answers(peer) || !this.#send(peer, lane, { lane, confirms: false })) return;
    this.#probes.set(key, probe);
    probe.cancel = runtime.timer(patienceMs * Math.min(2 ** probe.missed, MAX_PATIENCE), () => {
      probe.cancel = null;
      probe.missed++;
      transport.renew(peer, lane);
    });
  }

  take(from: NodeId, { lane, confirms }: MergedProbe): void {
    if (confirms) this.#forget(`${from} ${lane}`);
    else if (this.#send(from, Lane.control, { lane, confirms: true })) this.#parts.transport.flush();
  }

  close(): void {
    for (const key of this.#probes.keys()) this.#forget(key);
  }

  #forget(key: string): void {
    this.#probes.get(key)?.cancel?.();
    this.#probes.delete(key);
  }

  #send(peer: NodeId, lane: Lane, probe: MergedProbe): boolean {
    const out = new ByteWriter(32);
    encodeMergedProbe(out, probe);
    return this.#parts.transport.send(peer, lane, [out.take()]);
  }
}
