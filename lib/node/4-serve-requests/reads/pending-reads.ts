import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import type { ErrorCode } from '../../../../protocol/errors.ts';
import { ShortCopy } from '../../../bytes/short-copy.ts';
import type { Index } from '../../../core/types.ts';
import type { ReplicatedState } from '../../../machine/sessions/replicated-state.ts';
import type { Clock } from '../../../util/runtime.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import { closeLargest, type Recipient, recipientOf, type Sink } from '../../0-base/loop/replies.ts';
import { ColdQueries } from './cold-queries.ts';
import { RequestIds } from '../forwarding/forwarder.ts';

/** Most bytes of answers in one turn, so that heartbeats and requests never wait long. */
const MAX_TURN_BYTES = 8 << 20;
/** Answers from the disk take far longer than their size says, so a turn gives them this many milliseconds. */
const MAX_COLD_TURN_MS = 10;
/** When a sink holds this many bytes of answers, they are passed on before more are added. */
const SPILL_BYTES = 1 << 20;

export type PendingReadsDeps = Pick<CommonDeps, 'core' | 'replies' | 'runtime' | 'options' | 'wake'>;

/** The result of a round of answers: the work that is left. */
export type Unserved =
  /** No query is left that could be answered now. */
  | 'nothing'
  /** Another turn can continue at once. */
  | 'more'
  /** Only queries whose sinks are full are left. */
  | 'stalled';

/** A read index for a reader that has no query. */
export interface ReadBarrier {
  /** Infinity until the leader has confirmed it. */
  index: Index;
  /** No confirmation will come. */
  isLost: boolean;
}

/**
 * Queries that wait for a read index. All queries of one turn share one request to the core, so their number hardly
 * matters.
 *
 * A query is small, but its answer may be large: 64 KiB from one client can request gigabytes. So answers are generated
 * only as fast as they are sent. Answering a query later than necessary is always correct.
 *
 * Queries that only wait for their own client do not count as work of this node. Otherwise other clients would have to
 * wait for that client, too.
 */
export class PendingReads {
  /** This node's state contains everything that was acknowledged anywhere before this time. */
  freshAsOfMs: number = -Infinity;
  readonly cold: ColdQueries;
  readonly #deps: PendingReadsDeps;
  #open: ReadGroup | null = null;
  readonly #asked = new Map<number, ReadGroup>();
  #confirmed: ReadGroup[] = [];
  /** Queries that could be answered if their sinks were not full. */
  readonly #stalled = new Map<Sink, ReadGroup>();
  readonly #tokens: RequestIds;
  readonly #waiting: Tally = { bytes: 0 };
  readonly #aside: Tally = { bytes: 0 };
  /** When more bytes of queries wait for clients that do not read their answers, such clients are disconnected. */
  readonly #maxAsideBytes: number;
  readonly #copy = new ShortCopy();
  /** Initial memory for the queries of the next turn: as much as the last turn used, so that it seldom has to grow. */
  #firstBytes = MIN_GROUP_BYTES;
  /** Whether clients have disconnected whose queries are still counted. */
  #someLeft = false;
  /** When this turn's time is over, counted from its first wait for the disk. */
  #coldUntilMs = Infinity;

  constructor(deps: PendingReadsDeps) {
    this.#deps = deps;
    this.cold = new ColdQueries(deps);
    this.#tokens = new RequestIds(deps.runtime);
    this.#maxAsideBytes = deps.options.maxUncommittedBytes;
  }

  /** Bytes of queries that wait for this node or its leader. */
  get bytes(): number {
    this.#forgetLeavers();
    return this.#waiting.bytes + this.cold.bytes;
  }

  /** Bytes of queries that were set aside because their clients do not read their answers. */
  get asideBytes(): number {
    this.#forgetLeavers();
    return this.#aside.bytes;
  }

  /** Whether the next turn will request a read index. */
  get needsTurn(): boolean {
    return this.#open !== null;
  }

  /** Whether `serve` may have anything to do. */
  get mayServe(): boolean {
    return this.#confirmed.length > 0 || this.#stalled.size > 0 || this.cold.bytes > 0;
  }

  add(bytes: Uint8Array, start: number, end: number, sink: Sink, clock: Clock): void {
    this.#open ??= newGroup(this.#tokens.next(), clock.now, this.#waiting, this.#firstBytes);
    this.#append(this.#open, bytes, start, end, sink);
  }

  /** Asks for a read index, together with the queries of this turn. */
  barrier(clock: Clock): Readonly<ReadBarrier> {
    this.#open ??= newGroup(this.#tokens.next(), clock.now, this.#waiting, MIN_GROUP_BYTES);
    return (this.#open.barrier ??= { index: Infinity, isLost: false });
  }

  /** Asks for a read index that no query waits for, unless one is under way. */
  refresh(clock: Clock): void {
    if (this.#asked.size + this.#confirmed.length > 0) return;
    this.#open ??= newGroup(this.#tokens.next(), clock.now, this.#waiting, MIN_GROUP_BYTES);
  }

  /** Closes the group of this turn. Returns its token for the core, or 0 if there is no query. */
  ask(): number {
    this.#forgetLeavers();
    const group = this.#open;
    if (group === null) return 0;
    this.#open = null;
    this.#firstBytes = Math.min(Math.max(group.frames.position, MIN_GROUP_BYTES), MAX_FIRST_BYTES);
    this.#asked.set(group.token, group);
    return group.token;
  }

  confirmed(token: number, index: Index): void {
    const group = this.#asked.get(token);
    if (!group) return;
    this.#asked.delete(token);
    group.index = index;
    if (group.barrier !== null) group.barrier.index = index;
    this.#confirmed.push(group);
  }

  /** Called when there is no leader or a new one. The clients then ask again. */
  failed(token: number): void {
    const group = this.#asked.get(token);
    if (!group) return;
    this.#asked.delete(token);
    this.#refuse(group, Status.noLeader, 'no leader confirmed the read');
  }

  /** Answers the queries that `state`, applied up to `applied`, can answer, as far as one turn allows. */
  serve(state: ReplicatedState, applied: Index): Unserved {
    const least = this.cold.serve(state) ? 'stalled' : 'nothing';
    if (this.#confirmed.length === 0 && this.#stalled.size === 0) return least;
    this.#resume();
    let room = MAX_TURN_BYTES;
    // The groups must stay where `detach` finds them, because passing an answer on may end its sink.
    const groups = this.#confirmed;
    this.#coldUntilMs = Infinity;
    for (const group of groups)
      if (group.index <= applied && room > 0) room -= this.#answer(group, state, room);
    this.#confirmed = groups.filter((group) => isOpen(group) || group.index > applied);
    if (this.asideBytes > this.#maxAsideBytes) this.#cutOffSlowest();
    const more = this.#confirmed.some((group) => group.index <= applied);
    if (more || this.#anyPassesOn()) return 'more';
    return this.#stalled.size > 0 ? 'stalled' : least;
  }

  /** Continues with the queries whose sinks are no longer full. They come first, because they have waited longest. */
  #resume(): void {
    const resumed: ReadGroup[] = [];
    for (const [sink, group] of this.#stalled) {
      if (isFull(sink)) continue;
      // `isFull` may have ended the sink.
      if (this.#stalled.delete(sink)) resumed.push(group);
    }
    if (resumed.length > 0) this.#confirmed = [...resumed, ...this.#confirmed];
  }

  #cutOffSlowest(): void {
    closeLargest(
      this.#groups().filter((group) => group.tally === this.#aside),
      (group) => group.bytes,
      // All queries of such a group belong to one sink.
      ({ recipients }) =>
        recipients.at(-1)?.sink?.cutOff?.('too many queries are waiting for the client to read its answers'),
      () => this.asideBytes,
      this.#maxAsideBytes,
    );
  }

  /**
   * Whether a stalled sink belongs to this process. Such a sink is emptied between two turns, so there is nothing to
   * wait for.
   */
  #anyPassesOn(): boolean {
    for (const sink of this.#stalled.keys()) if (sink.full === undefined) return true;
    return false;
  }

  /**
   * Refuses reads from before `beforeMs` that have no read index, because its answer was lost on the way. Reads that
   * have their index wait as long as necessary: a node whose disk is full will have the entries they need once there is
   * space.
   */
  expire(beforeMs: number): void {
    for (const [token, group] of this.#asked) {
      if (group.sinceMs >= beforeMs) continue;
      this.failed(token);
      this.#deps.core.readLost(token);
    }
  }

  /** Refuses every read, because the node stops. */
  refuseAll(status: Status, message: string, code?: ErrorCode): void {
    this.ask();
    for (const group of this.#groups()) this.#refuse(group, status, message, code);
    this.cold.refuseAll(status, message, code);
    this.#asked.clear();
    this.#confirmed = [];
    this.#stalled.clear();
  }

  /**
   * Called when the sink was dismissed: its queries no longer count, and a read index that only they need is given up.
   */
  detach(sink: Sink): void {
    const stalled = this.#stalled.get(sink);
    if (stalled !== undefined) {
      this.#stalled.delete(sink);
      this.#drop(stalled);
    }
    this.#someLeft = true;
  }

  /**
   * Stops counting the queries of disconnected clients: all at once, before the counts are used. Going through all
   * queries for each client would take too long.
   */
  #forgetLeavers(): void {
    if (!this.#someLeft) return;
    this.#someLeft = false;
    if (this.#open !== null && this.#isLeft(this.#open)) this.#open = null;
    for (const [token, group] of this.#asked) {
      if (!this.#isLeft(group)) continue;
      this.#asked.delete(token);
      this.#deps.core.readLost(token);
    }
    this.#confirmed = this.#confirmed.filter((group) => !this.#isLeft(group));
  }

  /**
   * Removes disconnected clients from `group`. If no client is left that waits for an answer, drops the group and
   * returns true.
   */
  #isLeft(group: ReadGroup): boolean {
    const { ends, recipients } = group;
    let left = 0;
    let waits = group.barrier !== null;
    for (let i = 0; i < recipients.length; i++) {
      const recipient = recipients[i] ?? null;
      if (recipient === null) continue;
      if (recipient.sink === null) {
        recipients[i] = null;
        left += ends[i]! - startOf(group, i);
      } else if (i >= group.next) waits = true;
    }
    if (left === 0) return false;
    group.bytes -= left;
    group.tally.bytes -= left;
    if (!waits) this.#drop(group);
    return !waits;
  }

  /** Drops the remaining queries of a group, because no client needs their answers. */
  #drop(group: ReadGroup): void {
    group.next = group.ends.length;
    group.tally.bytes -= group.bytes;
    group.bytes = 0;
  }

  #groups(): ReadGroup[] {
    return [...this.#asked.values(), ...this.#confirmed, ...this.#stalled.values()];
  }

  #append(group: ReadGroup, bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const { frames } = group;
    frames.ensure(end - start);
    this.#copy.copy(bytes, start, end, frames.buffer, frames.position);
    frames.position += end - start;
    group.ends.push(frames.position);
    group.recipients.push(recipientOf(sink));
    group.bytes += end - start;
    group.tally.bytes += end - start;
  }

  /**
   * Answers queries of a group until their answers reach `room` bytes or no query is left. Returns the number of bytes,
   * or `room` if the turn's time is over.
   */
  #answer(group: ReadGroup, state: ReplicatedState, room: number): number {
    const { replies, runtime } = this.#deps;
    const { pager } = state;
    const { frames, ends, recipients, sinceMs } = group;
    if (sinceMs > this.freshAsOfMs) this.freshAsOfMs = sinceMs;
    let answered = 0;
    let fetchedUpTo = 0;
    let { reads } = pager;
    while (group.next < ends.length && answered < room) {
      const start = startOf(group, group.next);
      if (pager.reads !== reads && start >= fetchedUpTo) {
        reads = pager.reads;
        if (this.#isTimeOver(runtime.now())) return room;
        fetchedUpTo = state.prefetch(frames.buffer, start, frames.position);
      }
      const i = group.next++;
      const recipient = recipients[i];
      const sink = recipient?.sink;
      if (!recipient || !sink) continue;
      const full = isFull(sink);
      // `isFull` may have passed answers on, which may have ended the sink.
      if (recipient.sink === null) continue;
      if (full) {
        this.#setAside(frames.buffer, start, ends[i]!, sink, group);
        continue;
      }
      answered += this.cold.answer(state, frames.buffer, start, ends[i]!, sink);
      replies.touch(sink);
    }
    if (!isOpen(group)) this.#drop(group);
    return answered;
  }

  #isTimeOver(nowMs: number): boolean {
    this.#coldUntilMs = Math.min(this.#coldUntilMs, nowMs + MAX_COLD_TURN_MS);
    return nowMs >= this.#coldUntilMs;
  }

  /** Sets a query aside, because one full sink must not keep the answers of others waiting. */
  #setAside(bytes: Uint8Array, start: number, end: number, sink: Sink, from: ReadGroup): void {
    let group = this.#stalled.get(sink);
    if (group === undefined) {
      group = newGroup(0, from.sinceMs, this.#aside, MIN_GROUP_BYTES);
      this.#stalled.set(sink, group);
    }
    group.index = Math.max(group.index, from.index);
    this.#append(group, bytes, start, end, sink);
  }

  #refuse(group: ReadGroup, status: Status, message: string, code?: ErrorCode): void {
    const { frames, ends, recipients, barrier } = group;
    if (barrier !== null) barrier.isLost = true;
    for (let i = group.next; i < ends.length; i++) {
      const sink = recipients[i]?.sink;
      if (sink)
        this.#deps.replies.refuseRun(frames.buffer, startOf(group, i), ends[i]!, sink, status, message, code);
    }
    this.#drop(group);
  }
}

function isFull(sink: Sink): boolean {
  if (sink.out.position >= SPILL_BYTES) sink.flush();
  return sink.full === true || sink.out.position >= SPILL_BYTES;
}

/** Initial size of a group's memory. */
const MIN_GROUP_BYTES = 256;
const MAX_FIRST_BYTES = 64 << 10;

/** The total bytes of several groups of queries. */
interface Tally {
  bytes: number;
}

interface ReadGroup {
  readonly token: number;
  readonly tally: Tally;
  readonly frames: ByteWriter;
  /** The counted bytes of `frames`, without the queries of sinks that are gone. */
  bytes: number;
  /**
   * The end of each query in `frames`, and the recipient of its answer; null if the client is gone and the query no
   * longer counts.
   */
  readonly ends: number[];
  readonly recipients: (Recipient | null)[];
  /** When the first query came. The read index was asked for after that. */
  readonly sinceMs: number;
  index: Index;
  /** The first query that has no answer yet. */
  next: number;
  barrier: ReadBarrier | null;
}

function newGroup(token: number, sinceMs: number, tally: Tally, firstBytes: number): ReadGroup {
  return {
    token,
    tally,
    // Allocate from Node's buffer pool: a separate buffer in each turn would cost as much as a few queries.
    frames: new ByteWriter(firstBytes, (bytes) => Buffer.allocUnsafe(bytes)),
    bytes: 0,
    ends: [],
    recipients: [],
    sinceMs,
    index: 0,
    next: 0,
    barrier: null,
  };
}

/** Whether the group has queries without an answer. */
function isOpen({ next, ends }: ReadGroup): boolean {
  return next < ends.length;
}

/** Returns where query `i` begins in `group.frames`. */
function startOf({ ends }: ReadGroup, i: number): number {
  return i === 0 ? 0 : ends[i - 1]!;
}
