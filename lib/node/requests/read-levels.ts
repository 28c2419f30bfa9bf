import { frameFlags, queryStalenessMs } from '../../../protocol/client/client-codec.ts';
import { ReadLevel, Status } from '../../../protocol/constants.ts';
import { copyOf } from '../../../protocol/byte-writer.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import type { Index } from '../../core/types.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import type { Applier } from '../loop/applier.ts';
import { ClockGuard } from '../clock/clock-guard.ts';
import type { ResolvedOptions } from '../options/options.ts';
import type { PeerRegistry } from '../peers/peer-registry.ts';
import { type Recipient, recipientOf, type Replies, type Sink } from '../loop/replies.ts';
import type { Clock } from '../../util/runtime.ts';

export interface ReadLevelsParts {
  readonly core: RaftCore;
  readonly state: ReplicatedState;
  readonly applier: Applier;
  readonly options: Pick<ResolvedOptions, 'electionTimeoutMs' | 'leaseReads' | 'runtime'>;
  readonly registry: PeerRegistry;
}

/**
 * Serves reads without asking a quorum: `local` ones, `lease` ones on a leader that holds a lease, and `bounded` ones
 * if the last answer of a leader is recent enough. All other reads need a read index (`PendingReads`).
 */
export class ReadLevels {
  readonly #parts: ReadLevelsParts;
  readonly #clocks: ClockGuard;
  /**
   * Requests for a read index that are in flight or whose index is not applied yet, with the time when they were sent.
   */
  readonly #asked = new Map<number, { readonly sinceMs: number; index: Index }>();
  /** This node's state contains everything that was acknowledged anywhere before this time. */
  #freshAsOfMs = -Infinity;

  constructor(parts: ReadLevelsParts) {
    const { runtime, electionTimeoutMs } = parts.options;
    this.#parts = parts;
    // Two anchors may lie within one lease. Even then, the sum of their tolerances stays within the safety margin
    // between a leader's lease and its voters' promises.
    this.#clocks = new ClockGuard(runtime, electionTimeoutMs / 40, electionTimeoutMs);
  }

  /** Answers a query into `sink` if that is possible now. Returns whether it was. */
  tryServe(bytes: Uint8Array, start: number, end: number, sink: Sink): boolean {
    const { core, state, applier, options } = this.#parts;
    if (core.installing || sink.full === true) return false;
    switch (frameFlags(bytes, start)) {
      case ReadLevel.local:
        state.query(bytes, start, end, sink.out);
        return true;
      case ReadLevel.bounded: {
        const now = options.runtime.now();
        this.#checkClocks(now);
        if (now - this.#freshAsOfMs > queryStalenessMs(bytes, start)) return false;
        state.query(bytes, start, end, sink.out);
        return true;
      }
      case ReadLevel.lease: {
        if (core.role !== 'leader' || applier.applied < core.commitIndex) return false;
        const before = sink.out.position;
        state.query(bytes, start, end, sink.out);
        // Check the lease after the state was read: if the process stalled in between, the lease may have ended.
        if (this.holdsLease()) return true;
        sink.out.position = before;
        return false;
      }
      default:
        return false;
    }
  }

  /** Whether no other node can lead at this moment. */
  holdsLease(): boolean {
    const { core, options } = this.#parts;
    if (!options.leaseReads || core.role !== 'leader') return false;
    const now = options.runtime.now();
    this.#checkClocks(now);
    return now < core.leaseUntil(this.#promiseOf);
  }

  // Each turn calls the following methods, so that the read index of one read also serves reads that need none.

  asked(token: number, nowMs: number): void {
    this.#asked.set(token, { sinceMs: nowMs, index: Infinity });
  }

  confirmed(token: number, index: Index): void {
    const asked = this.#asked.get(token);
    if (asked !== undefined) asked.index = index;
  }

  failed(token: number): void {
    this.#asked.delete(token);
  }

  applied(index: Index): void {
    for (const [token, asked] of this.#asked) {
      if (asked.index > index) continue;
      this.#asked.delete(token);
      this.#freshAsOfMs = Math.max(this.#freshAsOfMs, asked.sinceMs);
    }
  }

  /** Forgets requests whose answers were lost on the way. */
  expire(beforeMs: number): void {
    for (const [token, asked] of this.#asked) if (asked.sinceMs < beforeMs) this.#asked.delete(token);
  }

  #checkClocks(now: number): void {
    if (this.#clocks.check(now)) return;
    const { core } = this.#parts;
    core.clock(now);
    core.dropLease();
    this.#freshAsOfMs = -Infinity;
    this.#asked.clear();
  }

  readonly #promiseOf = (id: number): number => this.#parts.registry.factsOf(id)?.leaseMs ?? 0;
}

/** Most bytes of waiting queries. Each is small. Further clients are told to try again. */
const MAX_BYTES = 16 << 20;
/** Memory of a waiting query, besides its bytes. */
const OVERHEAD_BYTES = 256;
/** Pause between two checks of clients that do not read their answers. */
const FULL_MS = 20;

interface WaitingQuery {
  readonly frame: Uint8Array;
  readonly recipient: Recipient;
  readonly dueMs: number;
  /** The revision up to which the machine had nothing new. */
  checked: number;
}

/**
 * Queries whose answers wait for a change, because the machine requests that (`StateMachine.waitMs`). They are answered
 * after the change, or when their time is over.
 */
export class WaitingQueries {
  readonly #state: ReplicatedState;
  readonly #replies: Replies;
  readonly #core: Pick<RaftCore, 'leader' | 'installing'>;
  #queries: WaitingQuery[] = [];
  #bytes = 0;
  #nextMs = Infinity;
  #revision = -1;
  #appliedIndex = -1;

  constructor(core: Pick<RaftCore, 'leader' | 'installing'>, state: ReplicatedState, replies: Replies) {
    this.#core = core;
    this.#state = state;
    this.#replies = replies;
  }

  /**
   * When a waiting query needs the next turn. None is answered while a snapshot is installed, so one that is overdue
   * would cause turn after turn, and each would look like a stall. A turn follows the installation anyway.
   */
  get nextMs(): number {
    return this.#core.installing ? Infinity : this.#nextMs;
  }

  /** Accepts a query if its answer should wait. Returns whether it was accepted. */
  take(bytes: Uint8Array, start: number, end: number, sink: Sink, clock: Clock): boolean {
    if (frameFlags(bytes, start) !== ReadLevel.local) return false;
    const waitMs = this.#state.waitMs(bytes, start, end, 0);
    if (!(waitMs > 0)) return false;
    if (this.#bytes > MAX_BYTES) {
      this.#replies.refuseRun(bytes, start, end, sink, Status.busy, 'too many queries wait for changes');
      return true;
    }
    const dueMs = clock.now + waitMs;
    const { revision } = this.#state;
    this.#queries.push({
      frame: copyOf(bytes, start, end),
      recipient: recipientOf(sink),
      dueMs,
      checked: revision,
    });
    this.#bytes += end - start + OVERHEAD_BYTES;
    this.#nextMs = Math.min(this.#nextMs, dueMs);
    return true;
  }

  /** Answers the queries that are due. Called in each turn, after entries were applied. */
  turn(nowMs: number): void {
    if (this.#queries.length === 0) return;
    const { revision, appliedIndex } = this.#state;
    // The revision alone would not do: it stays 0 for a machine that has neither features nor timers.
    if (revision === this.#revision && appliedIndex === this.#appliedIndex && nowMs < this.#nextMs) return;
    this.#revision = revision;
    this.#appliedIndex = appliedIndex;
    this.#nextMs = Infinity;
    const waiting: WaitingQuery[] = [];
    for (const query of this.#queries) {
      const wakeMs = this.#serve(query, revision, nowMs);
      if (wakeMs === 0) this.#bytes -= query.frame.length + OVERHEAD_BYTES;
      else {
        waiting.push(query);
        this.#nextMs = Math.min(this.#nextMs, wakeMs);
      }
    }
    this.#queries = waiting;
  }

  /** Refuses all queries, because the node stops. */
  refuseAll(status: Status, message: string): void {
    for (const { frame, recipient } of this.#queries) {
      if (recipient.sink !== null)
        this.#replies.refuseRun(frame, 0, frame.length, recipient.sink, status, message);
    }
    this.#queries = [];
    this.#bytes = 0;
    this.#nextMs = Infinity;
  }

  /** Answers a query if it is due. Returns when to check it again; 0 if it is done. */
  #serve(query: WaitingQuery, revision: number, nowMs: number): number {
    const { frame, recipient, dueMs, checked } = query;
    const { sink } = recipient;
    if (sink === null) return 0;
    if (sink.mayRead === false) {
      const message = 'the right to read was taken away while this query waited';
      this.#replies.refuseRun(frame, 0, frame.length, sink, Status.unauthorized, message);
      return 0;
    }
    if (nowMs < dueMs && this.#state.waitMs(frame, 0, frame.length, checked) > 0) {
      query.checked = revision;
      return dueMs;
    }
    // Answers that a slow client does not read must not pile up here.
    if (sink.full === true) return nowMs + FULL_MS;
    // "Nothing has changed" would be false on a node that is cut off: its clients must look for another one.
    if (nowMs >= dueMs && this.#core.leader === 0) {
      this.#replies.refuseRun(frame, 0, frame.length, sink, Status.noLeader, 'this node may miss changes');
      return 0;
    }
    this.#state.query(frame, 0, frame.length, sink.out);
    this.#replies.touch(sink);
    return 0;
  }
}
