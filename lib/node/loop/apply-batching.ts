import type { RaftCore } from '../../core/raft-core.ts';
import type { Index } from '../../core/types.ts';

const MAX_WAIT_MS = 50;
/** More than this would delay the ack of the next entry, and gain little. */
const MAX_ENTRIES = 12;
const MAX_BYTES = 16 << 10;
/** Entries wait once this many have come in close succession. */
const STREAM_ENTRIES = 128;

export interface ApplyBatchingDeps {
  readonly core: Pick<RaftCore, 'role' | 'leader' | 'commitIndex' | 'lastIndex' | 'configIndex' | 'sizeAt'>;
  readonly loop: { readonly watched: boolean };
  readonly waiting: { readonly count: number };
  /** `effects` is null unless the machine runs a user's code. */
  readonly state: { readonly effects: object | null };
}

/**
 * Lets a follower whose state nobody reads apply a stream of small entries in batches. After each sleep, the machine's code
 * and data have left the CPU's caches, so ten entries cost little more than one. Commits do not wait for this.
 *
 * It needs no timer: entries wait only while a later one is uncommitted, so the leader is bound to send more, or to be missed.
 */
export class ApplyBatching {
  readonly #deps: ApplyBatchingDeps;
  /** The last entry before the stream; null: one begins with the next turn. */
  #streamAfter: Index | null = null;
  #appliedMs = -Infinity;

  constructor(deps: ApplyBatchingDeps) {
    this.#deps = deps;
  }

  /** Called when a client reads this node's state. */
  interrupt(): void {
    this.#streamAfter = null;
  }

  /** Whether the committed entries after `applied` wait for further ones. */
  holds(applied: Index, nowMs: number): boolean {
    const { commitIndex } = this.#deps.core;
    if (applied >= commitIndex) return false;
    const waitedMs = nowMs - this.#appliedMs;
    if (this.#streamAfter === null || waitedMs > 2 * MAX_WAIT_MS) this.#streamAfter = commitIndex;
    const isStream = applied - this.#streamAfter >= STREAM_ENTRIES;
    if (isStream && waitedMs < MAX_WAIT_MS && this.#isUnobserved() && this.#hasRoom(applied)) return true;
    this.#appliedMs = nowMs;
    return false;
  }

  /** A program may look at its own machine directly, and its answers must be compared without delay. */
  #isUnobserved(): boolean {
    const { core, loop, state, waiting } = this.#deps;
    if (core.role !== 'follower' || core.leader === 0) return false;
    return !loop.watched && waiting.count === 0 && state.effects === null;
  }

  #hasRoom(applied: Index): boolean {
    const { core } = this.#deps;
    const { commitIndex } = core;
    if (commitIndex === core.lastIndex || core.configIndex > applied) return false;
    if (commitIndex - applied >= MAX_ENTRIES) return false;
    let bytes = 0;
    for (let index = applied + 1; index <= commitIndex; index++) bytes += core.sizeAt(index);
    return bytes < MAX_BYTES;
  }
}
