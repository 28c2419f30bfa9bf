import type { Runtime } from '../../util/runtime.ts';

/** Limits of the cluster clock's speed, compared with the monotonic clock, until it is right again. */
const SLOWEST = 0.5;
const FASTEST = 2;
/** A wall clock that shows an earlier time has not been set since its machine was switched on. */
const UNSET_BEFORE_MS: number = Date.UTC(2020, 0, 1);

/**
 * The time that a leader stamps into entries: its wall clock, but never behind the time of any entry, and never in
 * steps. Sessions and idempotency keys expire by it. If this clock followed a wall clock that is set forward by a day
 * while the node runs (by NTP, by hand), all of them would end at once, and a command that is sent again would run
 * twice. So after a step forward, this clock catches up at twice the speed of time; after a step back, it runs at half
 * speed until the wall clock has caught up.
 *
 * The next leader continues from that time, however wrong its own wall clock is. A process that leads before it has
 * heard from a leader does not know how much time has passed since the last entry: it takes the median of the clocks of
 * all members that it has met, including its own.
 */
export class ClusterClock {
  readonly #runtime: Runtime;
  #timeMs: number;
  /** The time on the monotonic clock at which `#timeMs` was right. */
  #atMs: number;
  /** The time stamp of the newest entry. */
  #stampedMs: number;
  /**
   * How far the clocks of other members are ahead of this node's monotonic clock; null once the cluster's time is
   * known.
   */
  #others: Map<number, number> | null = new Map();

  /** `lastTimeMs` is the newest time stamp of any entry so far. */
  constructor(runtime: Runtime, lastTimeMs: number) {
    this.#runtime = runtime;
    this.#stampedMs = lastTimeMs;
    this.#timeMs = Math.max(lastTimeMs, runtime.wallNow());
    this.#atMs = runtime.now();
  }

  /**
   * Takes in the time stamp of another leader's entry. The time is at least that, or exactly that if the entry `isNew`.
   * If followers used their own wall clocks instead, a follower that is a day ahead would end every session and forget
   * every key when it becomes the leader, and commands that are sent again across the change of leaders would run
   * twice.
   */
  observe(timeMs: number, isNew = false): void {
    this.#advance();
    this.#timeMs = isNew ? timeMs : Math.max(this.#timeMs, timeMs);
    this.#stampedMs = Math.max(this.#stampedMs, timeMs);
    if (isNew) this.#others = null;
  }

  /** Takes in the time that another member has read from its `ClusterClock`. */
  hear(member: number, timeMs: number): void {
    this.#others?.set(member, timeMs - this.#runtime.now());
  }

  /** Returns the time, as far as this node knows it. */
  read(): number {
    this.#advance();
    return Math.floor(this.#timeMs);
  }

  /** Returns the time for an entry, in whole milliseconds since 1970. */
  stamp(): number {
    this.#advance();
    if (this.#others !== null) this.#agree(this.#others);
    return Math.floor(this.#timeMs);
  }

  /**
   * Sets the time to the median of the clocks, or to the earlier one of two: a time that is too late ends sessions,
   * while one that is too early only keeps them longer.
   */
  #agree(others: ReadonlyMap<number, number>): void {
    const times = [this.#timeMs, ...Array.from(others.values(), (aheadMs) => this.#atMs + aheadMs)]
      .filter((timeMs) => timeMs >= UNSET_BEFORE_MS)
      .sort((a, b) => a - b);
    this.#timeMs = Math.max(times[(times.length - 1) >> 1] ?? this.#timeMs, this.#stampedMs);
    this.#others = null;
  }

  #advance(): void {
    const nowMs = this.#runtime.now();
    const elapsedMs = Math.max(0, nowMs - this.#atMs);
    const behindMs = this.#runtime.wallNow() - this.#timeMs;
    // Jump if the clock was never set: catching up with half a century would take decades.
    const mostMs = this.#timeMs < UNSET_BEFORE_MS ? Infinity : FASTEST * elapsedMs;
    this.#timeMs += Math.min(Math.max(behindMs, SLOWEST * elapsedMs), mostMs);
    this.#atMs = nowMs;
  }
}
