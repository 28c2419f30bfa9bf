import type { Batcher } from './batcher.ts';

/** A batch of this size is proposed at once: the cost of its commands exceeds that of an additional batch. */
const LARGE_BYTES = 64 << 10;
/** The longest wait, in milliseconds, even if batches take longer. */
const MAX_WAIT_MS = 1;
/** This many batches in a row must look like two groups that take turns before the leader waits. */
const FIRST_PROOFS = 4;
/** Most batches in a row that are required after useless waits. */
const MAX_PROOFS = 1024;

/**
 * Decides whether a leader that has just answered a batch waits for the next calls of the same clients.
 *
 * Clients that call again as soon as they are answered fall into two groups: while the calls of one are in flight,
 * those of the other wait for their turn. So each call waits for two batches, and a batch of half the calls costs
 * nearly as much as one of all. If the leader waits once until all clients are back, they stay together, and each call
 * takes one batch.
 *
 * Calls that do not depend on earlier answers do not stay together. Then waiting is useless, and each useless wait
 * makes the next one rarer.
 */
export class ReturningClients {
  readonly #batcher: Pick<Batcher, 'queuedBytes' | 'queuedCommands'>;
  /** Number of batches in a row after which other commands waited, while the number of clients had not dropped. */
  #proofs = 0;
  #proofsNeeded = FIRST_PROOFS;
  /** Number of commands that were answered last, plus those that were waiting then. */
  #known = 0;
  /** Number of commands at which the next batch is complete; 0 if it does not wait. */
  #complete = 0;
  #untilMs = 0;

  constructor(batcher: Pick<Batcher, 'queuedBytes' | 'queuedCommands'>) {
    this.#batcher = batcher;
  }

  /** Called when `commands` commands have just been committed, after `tookMs`, and nothing else is in flight. */
  committed(commands: number, tookMs: number, now: number): void {
    const queued = this.#batcher.queuedCommands;
    const all = commands + queued;
    const nobodyHasGone = 4 * all >= 3 * this.#known;
    this.#known = all;
    if (this.#proofs < this.#proofsNeeded) this.#proofs = queued > 0 && nobodyHasGone ? this.#proofs + 1 : 0;
    else if (4 * queued > commands) this.#inVain();
    else this.#proofsNeeded = Math.max(FIRST_PROOFS, this.#proofsNeeded >> 1);
    if (this.#proofs < this.#proofsNeeded) return;
    // Some of many clients may have no further calls.
    this.#complete = all - (all >> 5);
    // Waiting longer than a batch takes would cost more than two groups that take turns.
    this.#untilMs = now + Math.min(tookMs, MAX_WAIT_MS);
  }

  /**
   * Whether the next batch should wait for more commands. Called before each batch that is proposed when nothing is in
   * flight.
   */
  areAwaited(now: number): boolean {
    if (this.#complete === 0) return false;
    const { queuedBytes, queuedCommands } = this.#batcher;
    const isComplete = queuedCommands >= this.#complete || queuedBytes >= LARGE_BYTES;
    if (!isComplete && now < this.#untilMs) return true;
    // A few clients may be late because their host is busy. They are back for the next batch.
    if (!isComplete && 4 * queuedCommands < 3 * this.#complete) this.#inVain();
    this.#complete = 0;
    return false;
  }

  /** When the wait ends, even if some clients are missing. */
  get untilMs(): number {
    return this.#complete === 0 ? Infinity : this.#untilMs;
  }

  #inVain(): void {
    this.#proofs = 0;
    this.#proofsNeeded = Math.min(4 * this.#proofsNeeded, MAX_PROOFS);
  }
}
