import { RECORD_HEADER_BYTES, Status } from '../../../protocol/constants.ts';
import { recordBytes } from '../../../protocol/record.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import type { Index } from '../../core/types.ts';
import type { Runtime } from '../../util/runtime.ts';
import type { Holds } from '../0-base/holds/holds.ts';
import { type Batch, Batcher, type BatchSize, type Run } from './batcher.ts';
import type { CommandCosts } from '../0-base/opened/command-costs.ts';
import { Latency } from '../1-sensors/health/latency.ts';
import type { RecordBuffer } from './record-buffer.ts';
import type { Replies, Sink } from '../0-base/loop/replies.ts';
import { ReturningClients } from './returning-clients.ts';
import { ANY_CAUSE, type Causes, NO_CAUSE } from '../0-base/loop/cause.ts';

/** The bounds of what is proposed and not committed. A follower's window has the same, so more could not be sent anyway. */
export const MAX_IN_FLIGHT_BATCHES = 64;
export const MAX_IN_FLIGHT_BYTES: number = 16 << 20;
/** So many batches may be in flight before further ones are spaced. Waiting cannot make a full batch larger. */
const UNSPACED_BATCHES = 6;
const UNSPACED_FULL_BATCHES = 8;
/** Spaced batches leave once a millisecond, but at least and at most so many times in the time of one commit. */
const SPACING_MS = 1;
const MIN_BATCHES_PER_TRIP = 8;
const MAX_BATCHES_PER_TRIP = 32;
/** A second batch starts only when the first is this late. */
const LATE_MS = 1;
/**
 * Replaces `LATE_MS` on a saturated thread, where batches are late because of other work, and another batch
 * only adds to it.
 */
const LATE_ON_FULL_MS = 4;

export interface PipelineDeps {
  readonly core: RaftCore;
  readonly replies: Replies;
  readonly runtime: Runtime;
  readonly records: RecordBuffer;
  readonly batchSize: BatchSize;
  readonly holds: Pick<Holds, 'stopsProposals'>;
  readonly opened: { readonly commandCosts: Pick<CommandCosts, 'entryEnd'> };
}

/** What the next batch waits for. `Pipeline.nextSeal` explains each reason. */
export type SealDelay =
  | 'commands'
  | 'leadership transfer'
  | 'full pipeline'
  | 'node hold'
  | 'deferred commands'
  | 'early calls'
  | 'returning clients'
  | 'batch in flight'
  | 'busy thread'
  | 'spacing';

/** When the next batch may be sealed, and why not earlier. */
export interface NextSeal {
  /** Null if the batch may be sealed now. */
  waitsFor: SealDelay | null;
  /** When that wait ends unless an event ends it earlier. `Infinity` if only an event can end it. */
  atMs: number;
}

/** Passes on a run of frames that no longer has a place in this pipeline. */
export type Submit = (bytes: Uint8Array, start: number, end: number, sink: Sink) => void;

/** A leader's batches, from the first frame to the proposal, and the answers to their clients if leadership ends. */
export class Pipeline {
  readonly batcher: Batcher;
  readonly proposals: Proposals = new Proposals();
  /** Until then, a batch that is not full waits for further commands; 0: it does not. See `EarlyCalls`. */
  holdUntilMs = 0;
  /** How long the last batch took from its proposal to its commit. */
  lastCommitMs = 0;
  /** Set when the process exits: no further command will come, so no batch waits for one. */
  isExiting = false;
  /** While this is positive, no batch is sealed, because the leader is about to give up its role. */
  pauses = 0;
  readonly #deps: PipelineDeps;
  readonly #load: LoopLoad;
  readonly #returning: ReturningClients;
  /** How many of the waiting commands need no batch of their own, and until when. */
  #deferred = 0;
  #deferredUntilMs = 0;
  readonly #nextSeal: NextSeal = { waitsFor: 'commands', atMs: Infinity };

  constructor(deps: PipelineDeps) {
    this.#deps = deps;
    this.#load = new LoopLoad(deps.runtime);
    this.batcher = new Batcher(deps.records.batchArena, deps.batchSize);
    this.#returning = new ReturningClients(this.batcher);
  }

  /**
   * Bytes that wait or are in flight. A batch that the followers' disks have committed counts as in flight until this
   * node's own disk has it, because it stays in memory until then.
   */
  get bytes(): number {
    const { core, records } = this.#deps;
    const { inFlightBytes } = this.proposals;
    // Only a leader counts pinned records: what other leaders left uncommitted has no clients waiting on this node.
    const underWay = core.role === 'leader' ? Math.max(inFlightBytes, records.pinnedBytes) : inFlightBytes;
    return this.batcher.queuedBytes + underWay;
  }

  /**
   * Decides when the next batch may be sealed. Every rule that delays a queued command is here. The result is valid
   * until the next call: the object is reused, because a leader asks several times in each turn.
   */
  nextSeal(now: number): Readonly<NextSeal> {
    const { batcher, proposals } = this;
    if (batcher.queuedBytes === 0) return this.#sealAt(Infinity, 'commands');
    // The core refuses proposals during a transfer, so waking up for one would keep the loop spinning.
    if (this.#deps.core.transferring || this.pauses > 0) return this.#sealAt(Infinity, 'leadership transfer');
    if (proposals.inFlight >= MAX_IN_FLIGHT_BATCHES) return this.#sealAt(Infinity, 'full pipeline');
    if (this.#deps.holds.stopsProposals) return this.#sealAt(Infinity, 'node hold');
    if (this.isExiting) return this.#sealAt(now, null);
    if (proposals.inFlightBytes >= MAX_IN_FLIGHT_BYTES) return this.#sealAt(Infinity, 'full pipeline');

    // The remaining rules only make batches larger, or spread them.
    if (!batcher.hasFull) {
      if (this.#deferred === batcher.queuedCommands && now < this.#deferredUntilMs)
        return this.#sealAt(this.#deferredUntilMs, 'deferred commands');
      if (now < this.holdUntilMs) return this.#sealAt(this.holdUntilMs, 'early calls');
    }
    if (proposals.inFlight === 0) {
      if (this.#returning.areAwaited(now)) return this.#sealAt(this.#returning.untilMs, 'returning clients');
    } else if (!batcher.hasFull) {
      // A batch grows until the one in flight is committed or late. On a fast disk and network, one large batch at a
      // time costs least; on slow ones, several keep both busy. On a full thread, large batches always cost least.
      const { oldestMs } = proposals;
      if (now < oldestMs + LATE_MS) return this.#sealAt(oldestMs + LATE_MS, 'batch in flight');
      if (now < oldestMs + LATE_ON_FULL_MS && this.#load.isFull(now))
        return this.#sealAt(oldestMs + LATE_ON_FULL_MS, 'busy thread');
    }
    if (proposals.inFlight >= (batcher.hasFull ? UNSPACED_FULL_BATCHES : UNSPACED_BATCHES)) {
      // Otherwise small batches would fill the pipeline at the start of a round trip, and later writes would wait for its end.
      const { oldestMs, newestMs } = proposals;
      const atMs = newestMs + spacingMs(Math.max(this.lastCommitMs, newestMs - oldestMs, LATE_MS));
      if (now < atMs) return this.#sealAt(atMs, 'spacing');
    }
    return this.#sealAt(now, null);
  }

  /** Whether a batch is waiting that could be proposed now. */
  isReady(now: number): boolean {
    return this.nextSeal(now).waitsFor === null;
  }

  /**
   * Lets the command that was added last wait for an urgent command to share its batch, at most until
   * `untilMs`.
   */
  defer(untilMs: number): void {
    if (this.#deferred++ === 0) this.#deferredUntilMs = untilMs;
  }

  get wakesOn(): Causes {
    return this.#deps.core.role === 'leader' ? ANY_CAUSE : NO_CAUSE;
  }

  turn(now: number): void {
    if (this.#deps.core.role === 'leader') this.propose(now);
  }

  /** Proposes the waiting batches, as far as there is capacity. */
  propose(now: number): void {
    const { core, opened, records } = this.#deps;
    while (this.isReady(now)) {
      const batch = this.batcher.seal(this.isExiting ? undefined : opened.commandCosts);
      this.#deferred = 0;
      if (batch === null) return;
      records.layCreated(core.takeCreated());
      const index = core.propose(recordBytes(batch.bodyBytes));
      if (index === 0) {
        this.#refuse(batch.slab.bytes, batch.offset, batch.runs, Status.noLeader, 'leadership was just lost');
        this.batcher.done(batch);
        continue;
      }
      records.seal(batch, index, core.term);
      this.batcher.done(batch);
      this.proposals.add(index, batch, now);
      // A turn applies only one such entry. Committing them faster would make every read wait for the whole burst.
      if (this.batcher.isSplitting && this.proposals.hasBacklog) return;
    }
  }

  /** Called when everything up to `index` is committed, which makes room for other batches. */
  committed(index: Index, now: number): void {
    const { oldestMs } = this.proposals;
    const commands = this.proposals.committed(index, now);
    if (commands === 0) return;
    this.lastCommitMs = now - oldestMs;
    if (this.proposals.inFlight === 0) this.#returning.committed(commands, this.lastCommitMs, now);
  }

  /** When a waiting batch needs a timer. `Turn` wakes the loop for a batch that is ready. */
  nextTurnMs(now: number): number {
    const { waitsFor, atMs } = this.nextSeal(now);
    // A saturated thread has frequent turns anyway, so it needs no timer.
    if (waitsFor === null || waitsFor === 'busy thread') return Infinity;
    // A fast commit comes before the timer. Where commits are slow, a write that has just missed a batch would otherwise
    // wait for two of them.
    return waitsFor === 'batch in flight' && this.lastCommitMs <= 2 * LATE_MS ? Infinity : atMs;
  }

  /** Proposes an entry without commands. Returns its index, or 0 if this node cannot propose now. */
  proposeEmpty(): Index {
    const { core, records } = this.#deps;
    records.layCreated(core.takeCreated());
    const index = core.propose(recordBytes(0));
    if (index !== 0) records.layEmpty(index, core.term);
    return index;
  }

  /**
   * Called when leadership is lost. This node cannot know whether its proposals will be committed, and tells their
   * clients so.
   */
  abandon(message: string): void {
    for (const { index, runs } of this.proposals.removeAllRuns()) {
      const record = this.#deps.records.cache.get(index);
      if (record) this.#refuse(record.slab.bytes, record.offset, runs, Status.unknown, message);
    }
  }

  /**
   * Passes on the batches that never got an index. They are certainly not applied, so they can go to the current
   * leader, or be refused.
   */
  reroute(submit: Submit): void {
    this.#deferred = 0;
    for (let batch = this.batcher.seal(); batch !== null; batch = this.batcher.seal()) {
      eachRun(batch.slab.bytes, batch.offset, batch.runs, submit);
      this.batcher.done(batch);
    }
  }

  #sealAt(atMs: number, waitsFor: SealDelay | null): NextSeal {
    const next = this.#nextSeal;
    next.atMs = atMs;
    next.waitsFor = waitsFor;
    return next;
  }

  /** Gives all runs of the record at `offset` the same answer. */
  #refuse(bytes: Uint8Array, offset: number, runs: readonly Run[], status: Status, message: string): void {
    eachRun(bytes, offset, runs, (...run) => this.#deps.replies.refuseRun(...run, status, message));
  }
}

/** Returns the time between two batches if a commit takes `tripMs`. */
function spacingMs(tripMs: number): number {
  return Math.min(Math.max(SPACING_MS, tripMs / MAX_BATCHES_PER_TRIP), tripMs / MIN_BATCHES_PER_TRIP);
}

/** Passes on each run of the record at `offset` whose client is still connected. */
function eachRun(bytes: Uint8Array, offset: number, runs: readonly Run[], submit: Submit): void {
  let start = offset + RECORD_HEADER_BYTES;
  for (const run of runs) {
    const { sink } = run;
    const end = offset + RECORD_HEADER_BYTES + run.end;
    if (sink !== null) submit(bytes, start, end, sink);
    start = end;
  }
}

/** Long enough for a meaningful share, and short compared with anything that an operator would notice. */
const SAMPLE_MS = 20;
/**
 * Share of busy time from which a thread counts as full. A leader with hundreds of connections and one call on each
 * reaches 0.8 and more; with as many calls on few connections, it stays below half.
 */
const FULL_SHARE = 0.7;

/**
 * Measures whether this thread has more work than it can do. If so, anything that saves it work makes everything
 * faster.
 */
class LoopLoad {
  readonly #runtime: Runtime;
  #sinceMs: number;
  #busyMs: number;
  #isFull = false;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
    this.#sinceMs = runtime.now();
    this.#busyMs = runtime.busyMs();
  }

  isFull(now: number): boolean {
    const passedMs = now - this.#sinceMs;
    if (passedMs < SAMPLE_MS) return this.#isFull;
    const busyMs = this.#runtime.busyMs();
    this.#isFull = busyMs - this.#busyMs >= FULL_SHARE * passedMs;
    this.#sinceMs = now;
    this.#busyMs = busyMs;
    return this.#isFull;
  }
}

const nobody: readonly Run[] = [];

interface Proposal {
  readonly index: Index;
  readonly bytes: number;
  readonly commands: number;
  readonly sinceMs: number;
}

/** Batches in the log whose clients wait for an answer, by index, on the leader that proposed them. */
export class Proposals {
  /** How long batches took from their proposal until they were committed. */
  readonly latency: Latency = new Latency();
  /** Batches that are not applied yet, oldest first. */
  #waiting: { readonly index: Index; readonly runs: readonly Run[] }[] = [];
  /** Batches that are not committed yet, oldest first. */
  #inFlight: Proposal[] = [];
  #bytes = 0;

  /** Number of batches that are proposed and not committed. */
  get inFlight(): number {
    return this.#inFlight.length;
  }

  /** Whether committed batches are waiting to be applied. */
  get hasBacklog(): boolean {
    return this.#waiting.length > this.#inFlight.length;
  }

  get inFlightBytes(): number {
    return this.#bytes;
  }

  /** When the oldest uncommitted batch was proposed. */
  get oldestMs(): number {
    return this.#inFlight.length === 0 ? Infinity : this.#inFlight[0]!.sinceMs;
  }

  /** When the newest uncommitted batch was proposed. */
  get newestMs(): number {
    return this.#inFlight.at(-1)?.sinceMs ?? -Infinity;
  }

  add(index: Index, { runs, bodyBytes: bytes, commands }: Batch, nowMs: number): void {
    this.#waiting.push({ index, runs });
    this.#inFlight.push({ index, bytes, commands, sinceMs: nowMs });
    this.#bytes += bytes;
  }

  /** Called when everything up to `index` is committed, which makes room in the pipeline. Returns the number of commands. */
  committed(index: Index, nowMs: number): number {
    let count = 0;
    while (this.#inFlight.length > 0 && this.#inFlight[0]!.index <= index) {
      const { bytes, commands, sinceMs } = this.#inFlight.shift()!;
      this.#bytes -= bytes;
      count += commands;
      this.latency.add(nowMs - sinceMs);
    }
    return count;
  }

  /** Returns the runs of the entry at `index`, which is being applied, and forgets them. */
  removeRuns(index: Index): readonly Run[] {
    while (this.#waiting.length > 0 && this.#waiting[0]!.index <= index) {
      const oldest = this.#waiting.shift()!;
      if (oldest.index === index) return oldest.runs;
    }
    return nobody;
  }

  /**
   * Returns the remaining batches and forgets them, because leadership is lost. This node cannot know whether those
   * entries will be committed.
   */
  removeAllRuns(): readonly { readonly index: Index; readonly runs: readonly Run[] }[] {
    const all = this.#waiting;
    this.#waiting = [];
    this.#inFlight = [];
    this.#bytes = 0;
    return all;
  }
}
