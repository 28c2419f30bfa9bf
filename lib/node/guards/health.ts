import type { NodeId } from '../../core/types.ts';
import { eventChannel } from '../../util/diagnostics.ts';
import type { CommonParts } from '../common-parts.ts';
import { Latency } from '../loop/latency.ts';

const slowSyncChannel = eventChannel('cordwood:log:slow-sync');

/** A leader transfers leadership after this many stalls of its event loop within `STALL_WINDOW` election timeouts. */
const MAX_STALLS = 3;
const STALL_WINDOW = 10;
/**
 * For this many election timeouts after a stall of its process or disk, no leader transfers leadership to this node.
 */
const UNWELL_FOR = 30;
/**
 * A node must have been well for this many election timeouts before a leader transfers leadership to it. A node that
 * has just started has not stalled yet, but on an overloaded machine it will.
 */
const RECORD = 10;
/**
 * A leader that is not well leads for this many election timeouts before it transfers leadership, and for four times as
 * long after each transfer. Otherwise, if all nodes are equally slow, leadership would move from node to node forever,
 * because followers notice fewer of their own stalls.
 */
const MIN_UNWELL_TENURE = 10;
const TENURE_GROWTH = 4;
/** This many election timeouts after the last transfer, the next one needs no longer wait than the first. */
const FORGIVEN_AFTER = 1_000;
/** Election timeouts between two attempts to transfer leadership. */
const GIVE_AWAY_PAUSE = 5;
const PRIORITY_PAUSE = 10;
/** A leader leads for this many election timeouts before it transfers leadership to a node of higher priority. */
const MIN_TENURE = 2;

export type HealthParts = Pick<
  CommonParts,
  'core' | 'options' | 'registry' | 'reports' | 'liveness' | 'hibernation'
>;

/**
 * Watches this node's own disk and event loop. A leader that cannot sync, or whose process keeps stalling, slows down
 * the whole cluster although its heartbeats look fine, so it transfers leadership to a node that is well. If no node is
 * well, as on a machine that all of them overload, leadership stays: moving it would only add to the work. A leader
 * also transfers leadership to a voter of higher priority.
 */
export class Health {
  /** How long writes took to become durable. */
  readonly sync: Latency = new Latency();
  readonly #parts: HealthParts;
  readonly #electionTimeoutMs: number;
  /** Writes in flight with their start times, oldest first. */
  readonly #writes: { ticket: number; sinceMs: number }[] = [];
  #stalls: number[] = [];
  #lastStallMs = -Infinity;
  #lastDiskStallMs = -Infinity;
  #leaderSinceMs = Infinity;
  /** Since when each other voter has been well, as far as this node knows. */
  readonly #wellSinceMs = new Map<NodeId, number>();
  #unwellTenure = MIN_UNWELL_TENURE;
  #givenAwayMs = -Infinity;
  #giveAwayDueMs = 0;
  #priorityDueMs = 0;
  #checkDueMs = 0;

  constructor(parts: HealthParts) {
    this.#parts = parts;
    this.#electionTimeoutMs = parts.options.electionTimeoutMs;
  }

  /** When `check` should run next, in whatever turn comes then. */
  get dueMs(): number {
    return this.#checkDueMs;
  }

  /**
   * When `check` needs a turn of its own. Heartbeats bring turns anyway, and an idle node should sleep between them.
   */
  get wakeMs(): number {
    if (this.#writes.length === 0) return Infinity;
    return this.#checkDueMs + this.#electionTimeoutMs / 4;
  }

  /** How long the oldest write has been in flight. */
  get oldestWriteMs(): number {
    return this.#writes.length === 0 ? 0 : this.#now - this.#writes[0]!.sinceMs;
  }

  get diskStalled(): boolean {
    return this.oldestWriteMs > this.#electionTimeoutMs / 2;
  }

  get stalls(): number {
    return this.#stalls.length;
  }

  /**
   * Whether an unwell leader should avoid transferring leadership to this node; the other nodes are told. One stall is
   * enough, and it counts for a long time, because followers, whose timers are seldom due, notice few of their stalls.
   */
  get unwell(): boolean {
    const sinceMs = this.#now - Math.max(this.#lastStallMs, this.#lastDiskStallMs);
    return this.diskStalled || sinceMs < UNWELL_FOR * this.#electionTimeoutMs;
  }

  get #now(): number {
    return this.#parts.options.runtime.now();
  }

  persisting(ticket: number): void {
    this.#writes.push({ ticket, sinceMs: this.#now });
  }

  durable(ticket: number, forMs: number): void {
    const doneMs = this.#now - forMs;
    const { id, heartbeatMs } = this.#parts.options;
    while (this.#writes.length > 0 && this.#writes[0]!.ticket <= ticket) {
      const durationMs = doneMs - this.#writes.shift()!.sinceMs;
      this.sync.add(durationMs);
      if (durationMs > heartbeatMs && slowSyncChannel.hasSubscribers)
        slowSyncChannel.publish({ node: id, durationMs });
    }
  }

  /** Records that the event loop stalled for `durationMs`. */
  stalled(durationMs: number): void {
    const now = this.#now;
    // Short pauses are normal: the garbage collector runs, or a snapshot's view is taken.
    const least = this.#electionTimeoutMs / 4;
    // The timer and the turn that it delays may both notice the same stall.
    if (durationMs < least || now - this.#lastStallMs < least) return;
    this.#stalls.push(now);
    this.#lastStallMs = now;
  }

  check(now: number): void {
    const { core } = this.#parts;
    const timeoutMs = this.#electionTimeoutMs;
    this.#checkDueMs = now + timeoutMs / 4;
    this.#stalls = this.#stalls.filter((atMs) => now - atMs < STALL_WINDOW * timeoutMs);
    const { diskStalled } = this;
    core.diskStalled = diskStalled;
    if (diskStalled) this.#lastDiskStallMs = now;
    this.#keepRecords(now);
    if (core.role !== 'leader') {
      this.#leaderSinceMs = Infinity;
      return;
    }
    if (this.#leaderSinceMs === Infinity) this.#leaderSinceMs = now;
    if (core.transferring) return;
    if (diskStalled) this.#giveAway(now, 'its disk does not answer in time');
    else if (this.#stalls.length >= MAX_STALLS) this.#giveAway(now, 'its process keeps stalling');
    else this.#makeWay(now);
  }

  #giveAway(now: number, why: string): void {
    const timeoutMs = this.#electionTimeoutMs;
    if (now - this.#givenAwayMs >= FORGIVEN_AFTER * timeoutMs) this.#unwellTenure = MIN_UNWELL_TENURE;
    if (now < this.#giveAwayDueMs || now - this.#leaderSinceMs < this.#unwellTenure * timeoutMs) return;
    const { core, hibernation, options } = this.#parts;
    const target = this.#furthest();
    if (target === 0 || !hibernation.knowsIfLive(target)) return;
    this.#giveAwayDueMs = now + GIVE_AWAY_PAUSE * timeoutMs;
    this.#givenAwayMs = now;
    this.#unwellTenure *= TENURE_GROWTH;
    options.logger.warn({ target }, `this leader hands over leadership: ${why}`);
    core.transfer(target);
  }

  #makeWay(now: number): void {
    const { core, hibernation, options } = this.#parts;
    const timeoutMs = this.#electionTimeoutMs;
    if (now < this.#priorityDueMs || now - this.#leaderSinceMs < MIN_TENURE * timeoutMs) return;
    const target = this.#betterLeader();
    if (target === 0 || !hibernation.knowsIfLive(target)) return;
    this.#priorityDueMs = now + PRIORITY_PAUSE * timeoutMs;
    options.logger.info({ target }, 'this leader hands over leadership to a node of higher priority');
    core.transfer(target);
  }

  /** Returns the voter that is live and well and has most of the log; 0 if there is none. */
  #furthest(): NodeId {
    const { core } = this.#parts;
    return this.#fittest(-1, (id) => core.progressOf(id)?.match ?? 0);
  }

  /** Returns the live, caught-up voter with the highest priority above this node's own; 0 if there is none. */
  #betterLeader(): NodeId {
    const { core, options, registry } = this.#parts;
    return this.#fittest(options.priority, (id) => {
      const isCaughtUp = (core.progressOf(id)?.match ?? 0) >= core.commitIndex;
      return isCaughtUp ? (registry.factsOf(id)?.priority ?? 0) : -Infinity;
    });
  }

  /** Returns the fit voter with the highest rank above `least`; 0 if there is none. */
  #fittest(least: number, rankOf: (id: NodeId) => number): NodeId {
    const now = this.#now;
    let best = 0;
    let bestRank = least;
    for (const id of this.#parts.core.config.voters) {
      const rank = rankOf(id);
      if (rank <= bestRank || !this.#isFit(id, now)) continue;
      best = id;
      bestRank = rank;
    }
    return best;
  }

  #keepRecords(now: number): void {
    const { core, liveness, options, reports } = this.#parts;
    for (const id of core.config.voters) {
      // A voter that has not reported its health does not count as well.
      const isWell = id !== options.id && liveness.canVote(id) && reports.of(id)?.unwell === false;
      if (!isWell) this.#wellSinceMs.delete(id);
      else if (!this.#wellSinceMs.has(id)) this.#wellSinceMs.set(id, now);
    }
  }

  /** Whether another node answers, is not in quarantine and has been well for long enough. */
  #isFit(id: NodeId, now: number): boolean {
    return now - (this.#wellSinceMs.get(id) ?? Infinity) >= RECORD * this.#electionTimeoutMs;
  }
}
