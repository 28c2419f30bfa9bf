import { copyOf } from '../../../../protocol/byte-writer.ts';
import { frameFlags } from '../../../../protocol/client/client-codec.ts';
import { FRAME_HEADER_BYTES, ReadLevel, Status } from '../../../../protocol/constants.ts';
import type { ErrorCode } from '../../../../protocol/errors.ts';
import { namespaceOfRequest } from '../../../bytes/namespace-reader.ts';
import { FairShares } from '../../../util/fair-shares.ts';
import type { Clock } from '../../../util/runtime.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import { LARGE_ANSWER_BYTES, type Recipient, recipientOf, type Sink } from '../../0-base/loop/replies.ts';
import { Watchlist } from './watchlist.ts';
import { ANY_BUT_READS, Cause, type Causes } from '../../0-base/loop/cause.ts';

/** Most bytes of waiting queries. Each is small. Further clients are told to try again. */
const MAX_BYTES = 16 << 20;
/** Memory of a waiting query, besides its bytes. */
const OVERHEAD_BYTES = 256;
/** Pause between two checks of clients that do not read their answers. */
const FULL_MS = 20;
const SWEEP_MS = 1000;
/** The limits of one turn. The answers are sent after it, so time alone would not count all of their cost. */
const [TURN_MS, ANSWERS_PER_TURN, ANSWER_BYTES_PER_TURN] = [5, 256, 2 << 20];
/** While watchers wait for their turn, so many bytes of further changes are applied. */
const MAX_LEAD_BYTES = 64 << 10;

export type WaitingDeps = Pick<
  CommonDeps,
  'core' | 'electionTimeoutMs' | 'registry' | 'replies' | 'runtime' | 'state' | 'wake'
>;

interface WaitingQuery {
  readonly namespace: string;
  readonly frame: Uint8Array;
  readonly recipient: Recipient;
  readonly dueMs: number;
  /** The revision up to which the machine had nothing new. */
  checked: number;
  /** Whether its answer is due, and waits for a client that does not read. */
  isHeld: boolean;
  /** The memory for its answer, if that was too large to be sent at once: see `Sink.admitsAnswer`. */
  memory: 'none' | 'awaited' | 'reserved';
}

/**
 * Queries whose answers wait for a change, because the machine requests that (`StateMachine.waitMs`). They are answered
 * after the change, or when their time is over. Many are answered in several turns.
 */
export class WaitingQueries {
  readonly #deps: WaitingDeps;
  readonly #queries: Watchlist<WaitingQuery>;
  /** By namespace. */
  readonly #bytes = new FairShares(MAX_BYTES, MAX_BYTES / 32);
  #sweptMs = -Infinity;
  #recalls = 0;
  /** The revision at the last complete review. Up to it, there was nothing new for the queries that were not checked either. */
  #reviewed = 0;
  /** What is left of this turn. */
  readonly #left = { untilMs: 0, answers: 0, bytes: 0 };
  /** See `countFanOut`. */
  #fanOuts = 0;
  /** `Topics.historyBytes` when watchers began to wait for their turn; null while none does. */
  #historyBytes: number | null = null;
  /** The committed entries up to `index` are delayed until `untilMs` at most. */
  readonly #delay = { index: 0, untilMs: 0, isActive: false };

  constructor(deps: WaitingDeps) {
    this.#deps = deps;
    this.#queries = new Watchlist(deps.state);
  }

  get count(): number {
    return this.#queries.size;
  }

  /**
   * When a waiting query needs the next turn. None is answered while a snapshot is installed, so one that is overdue
   * would cause turn after turn, and each would look like a stall. A turn follows the installation anyway.
   */
  nextTurnMs(): number {
    const { core, state } = this.#deps;
    if (core.installing) return Infinity;
    const isDelaying = this.#delay.isActive && state.appliedIndex < core.commitIndex;
    return Math.min(this.#queries.nextMs, isDelaying ? this.#delay.untilMs : Infinity);
  }

  /** Counts the work that a server has yet to do for watchers whose queries have been answered. */
  countFanOut(more: number): void {
    this.#fanOuts += more;
    if (this.#fanOuts === 0 && this.#delay.isActive) this.#deps.wake();
  }

  /**
   * Whether the node should apply nothing in this turn. If writers could outrun the slices in which watchers are served, a
   * watcher that reads promptly would lose its changes (`COMPACTED`). Only this node's own work counts, and never a slow
   * client. The delay is too short to make the node look unwell.
   */
  delaysApply(applied: number, nowMs: number): boolean {
    const { core, electionTimeoutMs, state } = this.#deps;
    const delay = this.#delay;
    delay.isActive = false;
    if (!this.#queries.isBehind && this.#fanOuts === 0) {
      this.#historyBytes = null;
      return false;
    }
    const { historyBytes } = state.topics;
    this.#historyBytes ??= historyBytes;
    if (historyBytes - this.#historyBytes <= MAX_LEAD_BYTES || applied >= core.commitIndex) return false;
    if (applied >= delay.index) {
      delay.index = core.commitIndex;
      delay.untilMs = nowMs + electionTimeoutMs / 2;
    }
    delay.isActive = nowMs < delay.untilMs;
    return delay.isActive;
  }

  /** Accepts a query if its answer should wait. Returns whether it was accepted. */
  park(bytes: Uint8Array, start: number, end: number, sink: Sink, clock: Clock): boolean {
    if (frameFlags(bytes, start) !== ReadLevel.local) return false;
    const { replies, state } = this.#deps;
    const waitMs = state.waitMs(bytes, start, end, 0);
    if (!(waitMs > 0)) return false;
    const namespace = namespaceOfRequest(bytes, start + FRAME_HEADER_BYTES, end);
    if (!this.#bytes.hasRoomFor(namespace)) {
      replies.refuseRun(
        bytes,
        start,
        end,
        sink,
        Status.busy,
        'too many queries are waiting for changes: retry later',
        'BUSY',
        true,
      );
      return true;
    }
    const dueMs = clock.now + waitMs;
    const frame = copyOf(bytes, start, end);
    const query: WaitingQuery = {
      frame,
      namespace,
      recipient: recipientOf(sink),
      dueMs,
      checked: state.revision,
      isHeld: false,
      memory: 'none',
    };
    this.#queries.add(query, state.topicOf(frame, FRAME_HEADER_BYTES, frame.length), dueMs);
    this.#bytes.add(namespace, end - start + OVERHEAD_BYTES);
    sink.countWaiting?.(1);
    return true;
  }

  get wakesOn(): Causes {
    return this.#queries.size > 0 || this.#queries.isBehind ? ANY_BUT_READS : Cause.wait;
  }

  /** Answers the queries that are due. Called after entries were applied. */
  turn(nowMs: number): void {
    if (this.#queries.size === 0 && !this.#queries.isBehind) return;
    // A removed node receives no further changes.
    const { removal } = this.#deps.registry;
    if (removal !== null) this.refuseAll(Status.noLeader, removal, 'NODE_REMOVED');
    const left = this.#left;
    left.untilMs = this.#deps.runtime.now() + TURN_MS;
    left.answers = ANSWERS_PER_TURN;
    left.bytes = ANSWER_BYTES_PER_TURN;
    this.#review(nowMs);
    const { recalls } = this.#deps.state.topics;
    // A query whose topic does not change would stay until its time is over, even if its client is gone.
    const isCrowded = this.#bytes.total > MAX_BYTES / 2 && nowMs >= this.#sweptMs + SWEEP_MS;
    if (!isCrowded && recalls === this.#recalls) return;
    this.#sweptMs = nowMs;
    this.#recalls = recalls;
    this.#queries.markAll();
    this.#review(nowMs);
  }

  #review(nowMs: number): void {
    const { runtime, state, wake } = this.#deps;
    const left = this.#left;
    const wasBehind = this.#queries.isBehind;
    let checks = 0;
    const hasTime = (): boolean =>
      left.answers > 0 && left.bytes > 0 && (checks++ === 0 || runtime.now() < left.untilMs);
    const check = (query: WaitingQuery): number | null => {
      const wakeMs = this.#serve(query, nowMs);
      if (wakeMs > 0) return wakeMs;
      left.answers--;
      this.#bytes.add(query.namespace, -query.frame.length - OVERHEAD_BYTES);
      query.recipient.sink?.countWaiting?.(-1);
      return null;
    };
    this.#queries.review(nowMs, Infinity, check, hasTime);
    if (!this.#queries.isBehind) this.#reviewed = state.revision;
    // The turn after the last slice applies the entries that were delayed.
    if (this.#queries.isBehind || wasBehind) wake();
  }

  /** Refuses all queries, because the node cannot answer them any more. */
  refuseAll(status: Status, message: string, code?: ErrorCode): void {
    for (const { frame, recipient } of this.#queries.clear()) {
      recipient.sink?.countWaiting?.(-1);
      if (recipient.sink !== null)
        this.#deps.replies.refuseRun(frame, 0, frame.length, recipient.sink, status, message, code);
    }
    this.#bytes.clear();
  }

  /** Answers a query if it is due. Returns when to check it again; 0 if it is done. */
  #serve(query: WaitingQuery, nowMs: number): number {
    const { core, replies, state } = this.#deps;
    if (!query.isHeld) query.checked = Math.max(query.checked, this.#reviewed);
    const { frame, recipient, dueMs, checked } = query;
    const { sink } = recipient;
    if (sink === null) return 0;
    if (sink.mayRead?.(frame) === false) {
      const message = 'read permission was revoked while this query was waiting';
      replies.refuseRun(frame, 0, frame.length, sink, Status.unauthorized, message);
      return 0;
    }
    if (nowMs < dueMs && state.waitMs(frame, 0, frame.length, checked) > 0) {
      query.isHeld = false;
      return dueMs;
    }
    // Answers that a slow client does not read must not pile up here.
    query.isHeld = query.memory === 'awaited' || (query.memory === 'none' && sink.full === true);
    if (query.isHeld) return nowMs + FULL_MS;
    // "Nothing has changed" would be false on a node that is cut off: its clients must look for another one.
    if (nowMs >= dueMs && core.leader === 0) {
      replies.refuseRun(
        frame,
        0,
        frame.length,
        sink,
        Status.noLeader,
        'this node has no leader, so it may miss changes: retry on another node',
      );
      return 0;
    }
    const { position } = sink.out;
    state.query(frame, 0, frame.length, sink.out, checked);
    const bytes = sink.out.position - position;
    this.#left.bytes -= bytes;
    const mustAsk = bytes > LARGE_ANSWER_BYTES && query.memory === 'none';
    if (mustAsk && sink.admitsAnswer?.(bytes, true, () => (query.memory = 'reserved')) === false) {
      query.memory = 'awaited';
      query.isHeld = true;
      return nowMs + FULL_MS;
    }
    replies.touch(sink);
    return 0;
  }
}
