import { copyOf } from '../../../protocol/byte-writer.ts';
import { frameFlags } from '../../../protocol/client/client-codec.ts';
import { ReadLevel, Status } from '../../../protocol/constants.ts';
import type { Clock } from '../../util/runtime.ts';
import type { CommonDeps } from '../common-deps.ts';
import { type Recipient, recipientOf, type Sink } from '../loop/replies.ts';

/** Most bytes of waiting queries. Each is small. Further clients are told to try again. */
const MAX_BYTES = 16 << 20;
/** Memory of a waiting query, besides its bytes. */
const OVERHEAD_BYTES = 256;
/** Pause between two checks of clients that do not read their answers. */
const FULL_MS = 20;

export type WaitingDeps = Pick<CommonDeps, 'core' | 'state' | 'replies'>;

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
  readonly #deps: WaitingDeps;
  #queries: WaitingQuery[] = [];
  #bytes = 0;
  #nextMs = Infinity;
  #revision = -1;
  #appliedIndex = -1;

  constructor(deps: WaitingDeps) {
    this.#deps = deps;
  }

  /**
   * When a waiting query needs the next turn. None is answered while a snapshot is installed, so one that is overdue
   * would cause turn after turn, and each would look like a stall. A turn follows the installation anyway.
   */
  get nextMs(): number {
    return this.#deps.core.installing ? Infinity : this.#nextMs;
  }

  /** Accepts a query if its answer should wait. Returns whether it was accepted. */
  park(bytes: Uint8Array, start: number, end: number, sink: Sink, clock: Clock): boolean {
    if (frameFlags(bytes, start) !== ReadLevel.local) return false;
    const { replies, state } = this.#deps;
    const waitMs = state.waitMs(bytes, start, end, 0);
    if (!(waitMs > 0)) return false;
    if (this.#bytes > MAX_BYTES) {
      replies.refuseRun(bytes, start, end, sink, Status.busy, 'too many queries wait for changes');
      return true;
    }
    const dueMs = clock.now + waitMs;
    const frame = copyOf(bytes, start, end);
    this.#queries.push({ frame, recipient: recipientOf(sink), dueMs, checked: state.revision });
    this.#bytes += end - start + OVERHEAD_BYTES;
    this.#nextMs = Math.min(this.#nextMs, dueMs);
    return true;
  }

  /** Answers the queries that are due. Called in each turn, after entries were applied. */
  turn(nowMs: number): void {
    if (this.#queries.length === 0) return;
    const { revision, appliedIndex } = this.#deps.state;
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
        this.#deps.replies.refuseRun(frame, 0, frame.length, recipient.sink, status, message);
    }
    this.#queries = [];
    this.#bytes = 0;
    this.#nextMs = Infinity;
  }

  /** Answers a query if it is due. Returns when to check it again; 0 if it is done. */
  #serve(query: WaitingQuery, revision: number, nowMs: number): number {
    const { core, replies, state } = this.#deps;
    const { frame, recipient, dueMs, checked } = query;
    const { sink } = recipient;
    if (sink === null) return 0;
    if (sink.mayRead?.(frame) === false) {
      const message = 'permission to read was taken away while this query waited';
      replies.refuseRun(frame, 0, frame.length, sink, Status.unauthorized, message);
      return 0;
    }
    if (nowMs < dueMs && state.waitMs(frame, 0, frame.length, checked) > 0) {
      query.checked = revision;
      return dueMs;
    }
    // Answers that a slow client does not read must not pile up here.
    if (sink.full === true) return nowMs + FULL_MS;
    // "Nothing has changed" would be false on a node that is cut off: its clients must look for another one.
    if (nowMs >= dueMs && core.leader === 0) {
      replies.refuseRun(frame, 0, frame.length, sink, Status.noLeader, 'this node may miss changes');
      return 0;
    }
    state.query(frame, 0, frame.length, sink.out);
    replies.touch(sink);
    return 0;
  }
}
