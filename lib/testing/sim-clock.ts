import type { Random } from '../core/random.ts';
import type { EventQueue } from './event-queue.ts';

/** A host's monotonic clock: it starts anywhere, runs at its own speed, and stops while the host is suspended. */
export class SimClock {
  /** Its time at the start. */
  readonly offsetMs: number;
  /** Its speed. */
  readonly rate: number;
  readonly #events: EventQueue;
  /** When it started, in the time of the run. Each suspension moves this later by its duration. */
  #startMs: number;
  /** When it was suspended; null while it is running. */
  #suspendedMs: number | null = null;

  /** `drift`: the largest share by which its speed may differ from real time. */
  constructor(events: EventQueue, random: Random, drift: number) {
    this.#events = events;
    this.#startMs = events.nowMs;
    this.offsetMs = random.between(0, 1e6);
    this.rate = random.between(1 - drift, 1 + drift);
  }

  now(): number {
    return this.offsetMs + ((this.#suspendedMs ?? this.#events.nowMs) - this.#startMs) * this.rate;
  }

  suspend(): void {
    this.#suspendedMs = this.#events.nowMs;
  }

  resume(): void {
    if (this.#suspendedMs !== null) this.#startMs += this.#events.nowMs - this.#suspendedMs;
    this.#suspendedMs = null;
  }
}
