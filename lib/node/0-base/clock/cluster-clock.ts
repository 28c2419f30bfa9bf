import type { Runtime } from '../../../util/runtime.ts';

/**
 * How much faster or slower than time the cluster's clock runs while it differs from the wall clocks. That is enough
 * for the drift of any quartz, and changes a delay of an hour by less than four seconds.
 */
const SLEW = 0.001;
/** If the wall clock gains or loses this much against the monotonic clock, it was set, or the host has slept. */
const STEP_MS = 250;
/** A wall clock that shows an earlier time has not been set since its host was switched on. */
const UNSET_BEFORE_MS: number = Date.UTC(2020, 0, 1);

/**
 * The time that a leader stamps into entries. Delays, leases, sessions and idempotency keys end by it, so it runs by
 * elapsed time, which includes the time in which the host slept. If it followed a wall clock that is set forward by
 * a day (by NTP, by hand), all of them would end at once, and a command that is sent again would run twice.
 *
 * The next leader continues from that time, however wrong its own wall clock is. It has that time from entries, which were
 * on their way for a while, so a change of leader loses time, and the clock regains it by `SLEW`. Whatever must not end
 * early needs that much of a margin.
 *
 * Only when no running process knows the
 * time do wall clocks decide how much of it has passed since the last entry: the leader takes the median of the clocks
 * of all members that it has met, including its own.
 */
export class ClusterClock {
  /** How often this host's wall clock was set or the host has slept, as of the last reading. */
  steps = 0;
  readonly #runtime: Runtime;
  #timeMs: number;
  /** The elapsed time at which `#timeMs` was right. */
  #atMs: number;
  /** The time stamp of the newest entry. */
  #stampedMs: number;
  /** How far the wall clocks are ahead of this clock. */
  #behindMs = 0;
  /** How far the clocks of other members are ahead of the elapsed time; null once the cluster's time is known. */
  #others: Map<number, number> | null = new Map();
  /** How far the wall clock and the host's uptime were ahead of the monotonic clock after the last step. */
  #wallAheadMs: number;
  #uptimeAheadMs: number;
  /** The least that the wall clock has been ahead since. A sleep counts from there, or setting the clock back a little would hide it. */
  #leastAheadMs: number;
  #sleptMs = 0;

  /** `lastTimeMs` is the newest time stamp of any entry so far. */
  constructor(runtime: Runtime, lastTimeMs: number) {
    const [nowMs, wallMs] = [runtime.now(), runtime.wallNow()];
    this.#runtime = runtime;
    this.#stampedMs = lastTimeMs;
    this.#timeMs = Math.max(lastTimeMs, wallMs);
    this.#atMs = nowMs;
    this.#leastAheadMs = this.#wallAheadMs = wallMs - nowMs;
    this.#uptimeAheadMs = (runtime.uptimeMs?.() ?? nowMs) - nowMs;
  }

  /** Whether this node has the cluster's time from a leader, or has led. Until then it goes by its own wall clock. */
  get isKnown(): boolean {
    return this.#others === null;
  }

  /**
   * Returns the monotonic clock plus the time in which the host slept. The uptime tells a sleep from a wall clock
   * that was set; it costs a system call, so it is read only after a step.
   */
  elapsedMs(): number {
    const runtime = this.#runtime;
    const nowMs = runtime.now();
    const aheadMs = runtime.wallNow() - nowMs;
    if (aheadMs < this.#leastAheadMs) this.#leastAheadMs = aheadMs;
    const gainedMs = aheadMs - this.#leastAheadMs;
    if (gainedMs >= STEP_MS || this.#wallAheadMs - aheadMs >= STEP_MS) {
      const uptimeMs = runtime.uptimeMs?.() ?? nowMs;
      // A stall between the readings must not count as a sleep. So the gain uses a later reading, and the new baseline an earlier one.
      const sleptMs = uptimeMs - runtime.now() - this.#uptimeAheadMs;
      this.#sleptMs += Math.max(0, Math.min(gainedMs, sleptMs));
      this.#uptimeAheadMs = uptimeMs - nowMs;
      this.#leastAheadMs = this.#wallAheadMs = aheadMs;
      this.steps++;
    }
    return nowMs + this.#sleptMs;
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
    this.#stampedMs = isNew ? timeMs : Math.max(this.#stampedMs, timeMs);
    if (isNew) this.#others = null;
  }

  /** Continues from the time of a node that knows it. A cluster without commands has no entries that would tell it. */
  adopt(timeMs: number): void {
    this.#advance();
    this.#timeMs = Math.max(timeMs, this.#stampedMs);
    this.#others = null;
  }

  /** Takes in the time that another member has read from its `ClusterClock`, which may not know it either. */
  hear(member: number, timeMs: number): void {
    this.#others?.set(member, timeMs - this.elapsedMs());
  }

  /** Lets this clock approach `wallMs`, the time that the members' wall clocks show now. */
  steer(wallMs: number): void {
    this.#advance();
    this.#behindMs = wallMs - this.#timeMs;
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
    return (this.#stampedMs = Math.floor(this.#timeMs));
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
    const atMs = this.elapsedMs();
    const passedMs = Math.max(0, atMs - this.#atMs);
    const slewMs = Math.min(Math.max(this.#behindMs, -SLEW * passedMs), SLEW * passedMs);
    this.#timeMs += passedMs + slewMs;
    this.#behindMs -= slewMs;
    this.#atMs = atMs;
    // Jump if the clock was never set, or every date that the cluster reports would be half a century old forever.
    if (this.#timeMs < UNSET_BEFORE_MS) this.#timeMs = Math.max(this.#timeMs, this.#runtime.wallNow());
  }
}
