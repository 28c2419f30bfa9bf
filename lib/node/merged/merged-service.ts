import { copyOf } from '../../../protocol/byte-writer.ts';
import { frameKind } from '../../../protocol/client/client-codec.ts';
import { Kind, PeerKind, Status } from '../../../protocol/constants.ts';
import { PeerFeature } from '../../../protocol/peer/peer-handshake.ts';
import { decodeMergedClose, decodeMergedProbe } from '../../../protocol/peer/peer-merged.ts';
import { isMember } from '../../core/quorum.ts';
import type { NodeId } from '../../core/types.ts';
import { MERGED } from '../../machine/features.ts';
import type { Finding } from '../../util/finding.ts';
import type { CommonParts } from '../common-parts.ts';
import type { MemoryGuard } from '../guards/memory-guard.ts';
import type { SpaceGuard } from '../guards/space-guard.ts';
import { type Recipient, recipientOf, Replies, type Sink } from '../loop/replies.ts';
import type { WaitLimits } from '../loop/turn-loop.ts';
import type { Activation } from '../members/activation.ts';
import { AnswersSoon } from './held-answers.ts';
import type { MergedFiles } from './merged-files.ts';
import { answerWithout, type WriteRefusal } from './merged-requests.ts';
import { LaneProbes } from './merged-sync.ts';
import { OpenMerged } from './open-merged.ts';

/** How the merged data of two nodes compares. */
export type MergedStanding =
  /** Both had the same data when they last compared it. */
  | 'equal'
  /** They are exchanging missing data, or have not compared it yet. */
  | 'differs'
  /** There is no connection. */
  | 'away'
  /** The other node has an older version without merged data. */
  | 'older';

/** The merged data of a node. Sizes in bytes. */
export interface MergedStatus {
  /** Why this node accepts no changes now; null if it does. */
  readonly refusal: string | null;
  /** Number of counters, sets and maps. */
  readonly names: number;
  readonly memoryBytes: number;
  readonly diskBytes: number;
  readonly peers: readonly { readonly id: NodeId; readonly standing: MergedStanding }[];
}

interface MergedParts extends Pick<
  CommonParts,
  'options' | 'core' | 'loop' | 'transport' | 'registry' | 'connected' | 'failed'
> {
  /** Undefined if this node cannot have merged data. */
  readonly mergedFiles: MergedFiles | undefined;
  readonly space: Pick<SpaceGuard, 'low'>;
  readonly memory: Pick<MemoryGuard, 'refusal'>;
  readonly activation: Pick<Activation, 'activate'>;
}

/** Requests that may wait while the journal is opened for the first time. */
const MAX_WAITING_BYTES: number = 8 << 20;

/** How long a leader that removes itself accepts no changes after others have all its data. */
const LEAVING_MS = 10_000;

const STOPPING: WriteRefusal = { status: Status.shuttingDown, message: 'the node is stopping' };

interface WaitingFrame {
  readonly frame: Uint8Array;
  readonly recipient: Recipient;
}

/** The merged data of a node. Until a client or another node has some, it needs no files, thread or timer. */
export class MergedService {
  readonly #parts: MergedParts;
  readonly #replies: Replies;
  readonly #answersSoon: AnswersSoon;
  readonly #probes: LaneProbes;
  #open: OpenMerged | null = null;
  #opening: Promise<void> | null = null;
  #waiting: WaitingFrame[] = [];
  #waitingBytes = 0;
  #isClosed = false;
  /** The data that was open when its disk failed. */
  #failed: OpenMerged | null = null;
  /** Until when this node accepts no changes, because it is being removed. */
  #closedUntilMs = -Infinity;
  #unheard: readonly NodeId[] = [];

  constructor(parts: MergedParts) {
    this.#parts = parts;
    this.#replies = new Replies(parts.options.id);
    this.#answersSoon = new AnswersSoon(parts.options.runtime, this.#replies);
    this.#probes = new LaneProbes({
      transport: parts.transport,
      runtime: parts.options.runtime,
      patienceMs: 5 * parts.options.electionTimeoutMs,
      answers: (peer) => parts.registry.supports(peer, PeerFeature.probes),
    });
  }

  /** The data; null if there is none. */
  get open(): OpenMerged | null {
    return this.#open;
  }

  /** Reads the data that this node already has. */
  async start(): Promise<void> {
    if (this.#parts.mergedFiles?.exists() === true) await this.#begin(this.#parts.mergedFiles);
  }

  /** Handles a client's request: one whole frame, whose header has been checked. */
  take(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const stranger = this.#whyStranger();
    if (stranger !== null) {
      // Others might never get the changes that this node accepts, and it may not have their data: after the loss of
      // its directory, it would answer that every counter is 0. With this status, clients look for another node.
      this.#refuse(bytes, start, end, sink, { status: Status.noLeader, message: stranger });
      return;
    }
    if (this.#open !== null) {
      this.#open.requests.take(bytes, start, end, sink);
      return;
    }
    if (frameKind(bytes, start) === Kind.mergedRead && this.#opening === null && !this.#isClosed) {
      // A read must not create files on every node.
      const answers = this.#answersSoon.take();
      answerWithout(bytes, start, end, answers.out, this.#membersUnheard());
      answers.wrote(sink);
      return;
    }
    const refusal = this.#refusalToWait();
    if (refusal !== null) {
      this.#refuse(bytes, start, end, sink, refusal);
      return;
    }
    this.#waiting.push({ frame: copyOf(bytes, start, end), recipient: recipientOf(sink) });
    this.#waitingBytes += end - start;
    this.#openSoon();
  }

  /** Handles a frame of another node. Throws `PROTOCOL_ERROR`. */
  takePeer(from: NodeId, kind: number, bytes: Uint8Array, start: number, end: number): void {
    if (kind === PeerKind.mergedProbe) {
      this.#probes.take(from, decodeMergedProbe(bytes, start, end));
      return;
    }
    if (kind === PeerKind.mergedClose) {
      this.#closedUntilMs = this.#parts.loop.now + decodeMergedClose(bytes, start, end);
      this.#open?.sync.ask(from);
      return;
    }
    if (this.#open !== null) {
      this.#open.take(from, kind, bytes, start, end);
      return;
    }
    // Another node has merged data. This one requests it once its journal is open.
    if (!this.#isClosed) this.#openSoon();
  }

  /** Called when a connection to a peer has been made. */
  reached(peer: NodeId): void {
    if (this.#open !== null && this.#peers().includes(peer)) this.#open.sync.reached(peer);
  }

  lost(peer: NodeId): void {
    this.#open?.lost(peer);
  }

  /** Returns the state of the merged data; null if there is none and none can be accepted. */
  status(): MergedStatus | null {
    const { connected, core, mergedFiles: files, options } = this.#parts;
    if (files === undefined) return null;
    const open = this.#open;
    const peers = this.#peers();
    const standingOf = (id: NodeId): MergedStanding => {
      if (!connected.has(id)) return 'away';
      if (!peers.includes(id)) return 'older';
      return open === null || open.sync.isEqual(id) ? 'equal' : 'differs';
    };
    return {
      refusal: this.#refusal()?.message ?? null,
      names: open?.data.names ?? 0,
      memoryBytes: open?.data.bytes ?? 0,
      diskBytes: open?.diskBytes ?? 0,
      peers: core.config.members
        .filter(({ id }) => id !== options.id)
        .map(({ id }) => ({ id, standing: standingOf(id) })),
    };
  }

  findings(): readonly Finding[] {
    return this.#open?.findings() ?? [];
  }

  /** Called in each turn: carries out the cluster's decisions. */
  turn(): void {
    this.#open?.decisions.turn();
  }

  /** Drops a name on all nodes. See `MergedDecisions.drop`. */
  async drop(what: Uint8Array): Promise<void> {
    // Without any merged data, there is nothing to drop.
    await this.#open?.decisions.drop(what);
  }

  /** Makes sure that no data is lost with a member that is removed. See `LastChanges.collect`. */
  async collect(member: NodeId, waiting: WaitLimits): Promise<void> {
    const { loop, options } = this.#parts;
    if (this.#open === null) return;
    if (member !== options.id) {
      await this.#open.lastChanges.collect(member, waiting);
      return;
    }
    this.#closedUntilMs = Infinity;
    try {
      await this.#open.lastChanges.handOver(waiting);
    } finally {
      // Once it is removed, it accepts no changes anyway.
      this.#closedUntilMs = loop.now + LEAVING_MS;
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#opening?.catch(() => undefined);
    const open = this.#open ?? this.#failed;
    this.#open = null;
    await open?.close();
    this.#probes.close();
    for (const { frame, recipient } of this.#waiting.splice(0))
      if (recipient.sink !== null) this.#refuse(frame, 0, frame.length, recipient.sink, STOPPING);
  }

  /** Returns why this node does not belong to the cluster; null if it does. */
  #whyStranger(): string | null {
    const { core, options, registry } = this.#parts;
    if (!isMember(core.config, options.id)) return 'this node is not a member of the cluster';
    return registry.barred?.message ?? null;
  }

  /** Returns why a request cannot wait until the data is open. */
  #refusalToWait(): WriteRefusal | null {
    if (this.#isClosed) return STOPPING;
    if (this.#parts.mergedFiles === undefined)
      return { status: Status.unsupported, message: 'this node can have no merged data' };
    if (this.#waitingBytes <= MAX_WAITING_BYTES) return null;
    return { status: Status.busy, message: 'too many requests wait until the merged data is open' };
  }

  #openSoon(): void {
    const { mergedFiles: files, failed } = this.#parts;
    if (this.#opening !== null || files === undefined) return;
    this.#opening = this.#begin(files);
    this.#opening.catch(failed);
  }

  async #begin(files: MergedFiles): Promise<void> {
    const { options, core, loop, activation, transport } = this.#parts;
    let opened: OpenMerged | null = null;
    const store = await files.open({
      onDurable: (ticket) => {
        opened?.durable(ticket);
      },
      onFailure: (error) => {
        this.#isClosed = true;
        this.#failed = opened;
        this.#open = null;
        opened?.fail();
        this.#parts.failed(error);
      },
      onDamage: (damage) => {
        options.logger.error({ ...damage }, 'merged data on the disk is damaged, and is being rewritten');
        void opened?.compaction.take();
      },
    });
    try {
      opened = await OpenMerged.open(store, {
        id: options.id,
        runtime: options.runtime,
        logger: options.logger,
        core,
        loop,
        activation,
        transport,
        probes: this.#probes,
        replies: this.#replies,
        answersSoon: this.#answersSoon,
        isAlone: core.config.members.length <= 1,
        peers: () => this.#peers(),
        unheard: () => this.#membersUnheard(),
        refusal: (removes) => this.#refusal() ?? (removes ? null : this.#lackOfMemory()),
      });
    } catch (error) {
      await store.close();
      throw error;
    }
    this.#open = opened;
    for (const { frame, recipient } of this.#waiting.splice(0))
      if (recipient.sink !== null) opened.requests.take(frame, 0, frame.length, recipient.sink);
    this.#waitingBytes = 0;
    for (const peer of this.#peers()) opened.sync.reached(peer);
  }

  #refuse(
    bytes: Uint8Array,
    start: number,
    end: number,
    sink: Sink,
    { status, message }: WriteRefusal,
  ): void {
    this.#replies.refuseRun(bytes, start, end, sink, status, message);
    this.#replies.flush();
  }

  #refusal(): WriteRefusal | null {
    const { loop, registry, space } = this.#parts;
    if (this.#isClosed) return STOPPING;
    if (registry.barred !== null) return { status: Status.shuttingDown, message: registry.barred.message };
    if (loop.now < this.#closedUntilMs)
      return { status: Status.shuttingDown, message: 'this node is being removed from the cluster' };
    if (space.low) return { status: Status.diskFull, message: 'the disk of this node is nearly full' };
    return null;
  }

  #lackOfMemory(): WriteRefusal | null {
    const { refusal } = this.#parts.memory;
    if (refusal === null) return null;
    return { status: Status.diskFull, code: 'MEMORY_FULL', message: `${refusal}. Data can still be removed` };
  }

  #peers(): NodeId[] {
    const { connected, registry } = this.#parts;
    return [...connected].filter((id) => registry.supports(id, MERGED));
  }

  /** Returns the same list object until the list changes. */
  #membersUnheard(): readonly NodeId[] {
    const { connected, core, options } = this.#parts;
    const { members } = core.config;
    const isSame =
      members.length === connected.size + 1 + this.#unheard.length &&
      this.#unheard.every((id) => !connected.has(id));
    if (!isSame)
      this.#unheard = members.map(({ id }) => id).filter((id) => id !== options.id && !connected.has(id));
    return this.#unheard;
  }
}
