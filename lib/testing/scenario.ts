import { messageOf } from '../../protocol/errors.ts';
import { Random } from '../core/random.ts';
import { SafetyViolation } from './checks/core-checker.ts';
import type { EventQueue } from './event-queue.ts';

/** Options of a simulated run, for cores and for whole nodes alike. */
export interface ScenarioOptions {
  /** Called with a line for every event. */
  readonly trace?: ((line: string) => void) | undefined;
  /** Numbers of the faults that take place; the others are left out. Default: all. */
  readonly faults?: ReadonlySet<number> | undefined;
}

/**
 * From this seed on, followers' logs usually send acks to the leader directly (`Persist.ack`); below it, the
 * nodes do. Real nodes do both. The boundary leaves the runs of older seeds unchanged.
 */
const ACKING_LOGS_FROM = 1_000_000_000;

export function hasAckingLogs(seed: number): boolean {
  return seed >= ACKING_LOGS_FROM;
}

/**
 * From this seed on, there are periods without requests in which leaders quiesce (lib/core/quiescence.ts), and
 * faults are rarer.
 */
const IDLE_PERIODS_FROM = 2_000_000_000;
const IDLE_EVERY_MS = 2000;
const IDLE_MS = 1200;

export function hasIdlePeriods(seed: number): boolean {
  return seed >= IDLE_PERIODS_FROM && !hasQuorums(seed);
}

/**
 * Returns how much data nodes keep in memory. Seeds with a 5 as their ninth digit from the right have a cache of a few
 * pages, or none, so that nearly every command reads and writes page files.
 */
export function cacheBytesOf(seed: number): number {
  return Math.floor(seed / 100_000_000) % 10 === 5 ? (seed % 3) * (96 << 10) : Infinity;
}

/** From this seed on, runs choose and change how many copies a write needs, and in how many zones. */
export const QUORUMS_FROM = 3_000_000_000;

export function hasQuorums(seed: number): boolean {
  return seed >= QUORUMS_FROM;
}

/**
 * From this seed on, operators are impatient: they repeat a change of the members at whichever node leads, sometimes with
 * other copies. The change often removes the leader, and the leader often dies in the middle of it.
 */
export const IMPATIENCE_FROM = 4_000_000_000;

export function hasImpatience(seed: number): boolean {
  return seed >= IMPATIENCE_FROM;
}

/** Returns the zone of a node in runs with zones. */
export function zoneOf(id: number): string {
  return 'abc'[id % 3]!;
}

/** Draws quorum settings for `count` voters. Some of them are not safe, and must be refused. */
export function drawQuorum(rng: Random, count: number): { copies: number | 'majority'; zones: number } {
  const copies = Math.floor(rng.between(0, count + 2));
  return { copies: copies === 0 ? 'majority' : copies, zones: pick(rng, [1, 1, 2, 3]) };
}

/** Returns how long the current period without requests still lasts; 0 if there is none. */
export function idleMs(seed: number, nowMs: number): number {
  if (!hasIdlePeriods(seed)) return 0;
  const leftMs = IDLE_EVERY_MS - (nowMs % IDLE_EVERY_MS);
  return leftMs < IDLE_MS ? leftMs : 0;
}

/** The error of a failed run. */
export class ScenarioFailure extends SafetyViolation {
  /** Number of faults before the failure, including those left out. */
  readonly faults: number;

  constructor(message: string, options: ErrorOptions & { readonly faults: number }) {
    super(message, options);
    this.faults = options.faults;
  }
}

/**
 * The faults of a run, one after another at random times. Each fault has random numbers of its own, so that leaving
 * one out does not change what the others do. This makes it possible to shrink failures.
 */
export class FaultPlan {
  /** Number of faults so far, including those left out. */
  count = 0;
  /** Set when the phase of faults has ended. */
  isOver = false;
  readonly #events: EventQueue;
  readonly #seed: number;
  readonly #pace: Random;
  readonly #chosen: ReadonlySet<number> | undefined;

  constructor(events: EventQueue, seed: number, chosen: ReadonlySet<number> | undefined) {
    this.#events = events;
    this.#seed = seed;
    this.#pace = new Random(seed ^ 0x3c6ef372);
    this.#chosen = chosen;
  }

  /** Calls `inject` with the random numbers of each fault that is not left out, after pauses between these limits. */
  start(leastMs: number, mostMs: number, inject: (rng: Random) => void): void {
    this.later(this.#pace.between(leastMs, hasIdlePeriods(this.#seed) ? 4 * mostMs : mostMs), () => {
      const number = ++this.count;
      if (this.#chosen?.has(number) ?? true) inject(rngFor(this.#seed, number));
      this.start(leastMs, mostMs, inject);
    });
  }

  /** Runs `action` after a while, unless the phase of faults has ended by then. */
  later(delayMs: number, action: () => void): void {
    this.#events.after(delayMs, () => {
      if (!this.isOver) action();
    });
  }

  /** Turns the error that ended a run into one that says how to repeat the run. */
  failure(cause: unknown): ScenarioFailure {
    const where = `seed ${this.#seed} at ${this.#events.nowMs.toFixed(2)} ms`;
    const message = messageOf(cause);
    return new ScenarioFailure(`${where}: ${message}`, { cause, faults: this.count });
  }
}

/** Returns random numbers that depend only on a seed and a number. */
export function rngFor(seed: number, number: number): Random {
  return new Random(Math.imul(seed ^ 0x9e3779b9, 0x85ebca6b) ^ Math.imul(number, 0xc2b2ae35));
}

/** Draws a whole number from 0 to `limit` − 1. */
export function below(rng: Random, limit: number): number {
  return Math.floor(rng.next() * limit);
}

export function pick<T>(rng: Random, choices: readonly T[]): T {
  return choices[below(rng, choices.length)]!;
}

/** Chooses one item at random, according to the weights. */
export function pickWeighted<T extends { readonly weight: number }>(rng: Random, choices: readonly T[]): T {
  let at = rng.next() * choices.reduce((sum, { weight }) => sum + weight, 0);
  return choices.find(({ weight }) => (at -= weight) < 0) ?? choices[choices.length - 1]!;
}
