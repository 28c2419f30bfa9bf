import { eventChannel } from '../../../util/diagnostics.ts';
import type { CommonDeps } from '../common-deps.ts';
import { Latency } from './latency.ts';
import { Cause, type Causes } from '../../0-base/loop/cause.ts';

const slowSyncChannel = eventChannel('cordwood:log:slow-sync');

/** A stall of the event loop is counted for this many election timeouts. */
const STALL_WINDOW = 10;
/**
 * For this many election timeouts after a stall of its process or disk, no leader transfers leadership to this node.
 */
const UNWELL_FOR = 30;

export type HealthDeps = Pick<CommonDeps, 'core' | 'holds' | 'options'>;

/** Watches this node's own disk and event loop. `HandOver` acts on what it finds. */
export class Health {
  readonly wakesOn: Causes = Cause.log | Cause.state;
  /** How long writes took to become durable. */
  readonly sync: Latency = new Latency();
  readonly #deps: HealthDeps;
  readonly #electionTimeoutMs: number;
  /** Writes in flight with their start times, oldest first. */
  readonly #writes: { ticket: number; sinceMs: number }[] = [];
  #stalls: number[] = [];
  #lastStallMs = -Infinity;
  #lastDiskStallMs = -Infinity;
  #checkDueMs = 0;
  /** Since when entries have waited for page files to be written. */
  #pagingSinceMs = Infinity;
  /** How much time in slow reads has been counted as stalls, and when. */
  #slowReads = { countedMs: 0, atMs: -Infinity };
  /**
   * A committed entry that is not applied yet, and since when it has waited. `#isLagging` is set if that is
   * too long.
   */
  readonly #awaited = { index: 0, sinceMs: 0 };
  #isLagging = false;

  constructor(deps: HealthDeps) {
    this.#deps = deps;
    this.#electionTimeoutMs = deps.options.electionTimeoutMs;
  }

  turn(nowMs: number): void {
    if (nowMs >= this.#checkDueMs) this.check(nowMs);
  }

  nextVisitMs(): number {
    return this.#checkDueMs;
  }

  /**
   * When `check` needs a turn of its own. Heartbeats bring turns anyway, and an idle node should sleep between them.
   */
  nextTurnMs(): number {
    if (this.#writes.length === 0 && this.#pagingSinceMs === Infinity) return Infinity;
    return this.#checkDueMs + this.#electionTimeoutMs / 4;
  }

  /** How long the oldest write has been in flight. */
  get oldestWriteMs(): number {
    return this.#writes.length === 0 ? 0 : this.#now() - this.#writes[0]!.sinceMs;
  }

  /** How long entries have waited for page files to be written. */
  get pagingMs(): number {
    return Math.max(0, this.#now() - this.#pagingSinceMs);
  }

  get diskStalled(): boolean {
    return Math.max(this.oldestWriteMs, this.pagingMs) > this.#electionTimeoutMs / 2;
  }

  /** Whether recent stalls were waits for page files. */
  get readsSlowly(): boolean {
    return this.#now() - this.#slowReads.atMs < STALL_WINDOW * this.#electionTimeoutMs;
  }

  get stalls(): number {
    return this.#stalls.length;
  }

  /**
   * Whether an unwell leader should avoid transferring leadership to this node; the other nodes are told. One stall is
   * enough, and it counts for a long time, because followers, whose timers are seldom due, notice few of their stalls.
   */
  get unwell(): boolean {
    const sinceMs = this.#now() - Math.max(this.#lastStallMs, this.#lastDiskStallMs);
    return (
      this.#deps.holds.isUnfitToLead ||
      this.#isLagging ||
      this.diskStalled ||
      sinceMs < UNWELL_FOR * this.#electionTimeoutMs
    );
  }

  #now(): number {
    return this.#deps.options.runtime.now();
  }

  /**
   * `slowReadMs` is a total. Slow reads add up to stalls: if each takes a tenth of a second, heartbeats still leave in time,
   * but the leader answers ten requests a second.
   */
  paging(isBehind: boolean, slowReadMs: number): void {
    const uncountedMs = slowReadMs - this.#slowReads.countedMs;
    if (uncountedMs >= this.#electionTimeoutMs / 4) {
      this.#slowReads = { countedMs: slowReadMs, atMs: this.#now() };
      this.stalled(uncountedMs);
    }
    this.#pagingSinceMs = isBehind ? Math.min(this.#pagingSinceMs, this.#now()) : Infinity;
  }

  /** A follower whose cache is cold may store entries faster than it applies them. As a leader it would answer nothing. */
  applying(applied: number, committed: number, nowMs: number): void {
    const awaited = this.#awaited;
    if (applied >= awaited.index) {
      awaited.index = committed;
      awaited.sinceMs = nowMs;
    }
    this.#isLagging = nowMs - awaited.sinceMs > this.#electionTimeoutMs;
  }

  persisting(ticket: number): void {
    this.#writes.push({ ticket, sinceMs: this.#now() });
  }

  durable(ticket: number, forMs: number): void {
    const doneMs = this.#now() - forMs;
    const { id, heartbeatMs } = this.#deps.options;
    while (this.#writes.length > 0 && this.#writes[0]!.ticket <= ticket) {
      const durationMs = doneMs - this.#writes.shift()!.sinceMs;
      this.sync.add(durationMs);
      if (durationMs > heartbeatMs && slowSyncChannel.hasSubscribers)
        slowSyncChannel.publish({ node: id, durationMs });
    }
  }

  /** Records that the event loop stalled for `durationMs`. */
  stalled(durationMs: number): void {
    const now = this.#now();
    // Short pauses are normal: the garbage collector runs, or a snapshot's view is taken.
    const least = this.#electionTimeoutMs / 4;
    // The timer and the turn that it delays may both notice the same stall.
    if (durationMs < least || now - this.#lastStallMs < least) return;
    this.#stalls.push(now);
    this.#lastStallMs = now;
  }

  check(now: number): void {
    const { core } = this.#deps;
    const timeoutMs = this.#electionTimeoutMs;
    this.#checkDueMs = now + timeoutMs / 4;
    this.#stalls = this.#stalls.filter((atMs) => now - atMs < STALL_WINDOW * timeoutMs);
    const { diskStalled } = this;
    core.diskStalled = diskStalled;
    if (diskStalled) this.#lastDiskStallMs = now;
  }
}
