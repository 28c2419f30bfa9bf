import { frameFlags, queryStalenessMs } from '../../../../protocol/client/client-codec.ts';
import { ReadLevel } from '../../../../protocol/constants.ts';
import { ClockGuard } from './clock-guard.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { Sink } from '../../0-base/loop/replies.ts';
import type { PendingReads } from './pending-reads.ts';
import { ReadBudget } from './read-budget.ts';
import type { Holds } from '../../0-base/holds/holds.ts';

export interface ReadLevelsDeps extends Pick<CommonDeps, 'core' | 'state' | 'options' | 'registry'> {
  readonly reads: Pick<PendingReads, 'freshAsOfMs' | 'cold' | 'refresh'>;
  readonly holds: Pick<Holds, 'stopsReads'>;
}

/**
 * Serves reads without asking a quorum: `local` ones, `lease` ones on a leader that holds a lease, and `bounded` ones
 * if the last answer of a leader is recent enough. All other reads need a read index (`PendingReads`).
 */
export class ReadLevels {
  readonly #deps: ReadLevelsDeps;
  readonly #clocks: ClockGuard;
  readonly #budget: ReadBudget;
  /** When the clocks were last found to disagree. Times up to this one say nothing about what has passed since. */
  #doubtedMs = -Infinity;

  constructor(deps: ReadLevelsDeps) {
    const { runtime, electionTimeoutMs } = deps.options;
    this.#deps = deps;
    this.#budget = new ReadBudget(runtime);
    deps.state.views.term = () => deps.core.term;
    // Two anchors may lie within one lease. Even then, the sum of their tolerances stays within the safety margin
    // between a leader's lease and its voters' promises.
    this.#clocks = new ClockGuard(runtime, electionTimeoutMs / 40, electionTimeoutMs);
  }

  /** Answers a query into `sink` if that is possible now. Returns whether it was. */
  tryServe(bytes: Uint8Array, start: number, end: number, sink: Sink): boolean {
    const { core, state, reads } = this.#deps;
    if (this.#deps.holds.stopsReads || sink.full === true) return false;
    switch (frameFlags(bytes, start)) {
      case ReadLevel.local:
        reads.cold.answer(state, bytes, start, end, sink);
        return true;
      case ReadLevel.bounded:
        if (!this.#isFresh(queryStalenessMs(bytes, start))) return false;
        reads.cold.answer(state, bytes, start, end, sink);
        return true;
      case ReadLevel.lease: {
        // Until a leader has committed an entry of its own, it may not know all that its predecessor has answered.
        if (core.role !== 'leader' || !core.termCommitted || state.appliedIndex < core.commitIndex)
          return false;
        const before = sink.out.position;
        const { provisional } = state.views;
        provisional.term = core.term;
        provisional.isTaken = false;
        try {
          if (!reads.cold.tryAnswer(state, bytes, start, end, sink)) return false;
        } finally {
          provisional.term = 0;
        }
        if (provisional.isTaken as boolean) return true;
        // Check the lease after the state was read: if the process stalled in between, the lease may have ended.
        const holdsLease = this.holdsLease();
        if (holdsLease) reads.cold.offer(bytes, start, end, sink, before);
        else sink.out.position = before;
        return holdsLease;
      }
      default:
        return false;
    }
  }

  /** Like `tryServe` for a local or bounded query, but declines one that would wait for a change or for the disk. */
  tryServeNow(bytes: Uint8Array, start: number, end: number, sink: Sink): boolean {
    const { holds, state, reads } = this.#deps;
    if (holds.stopsReads) return false;
    const level = frameFlags(bytes, start);
    const isServable =
      level === ReadLevel.bounded
        ? this.#isFresh(queryStalenessMs(bytes, start))
        : level === ReadLevel.local && !(state.waitMs(bytes, start, end, 0) > 0);
    return isServable && this.#budget.take() && reads.cold.tryAnswer(state, bytes, start, end, sink);
  }

  /** Whether the state contains every write that was acknowledged more than `allowedMs` ago. */
  #isFresh(allowedMs: number): boolean {
    const { options, reads } = this.#deps;
    const now = options.runtime.now();
    this.#checkClocks(now);
    const { freshAsOfMs } = reads;
    if (freshAsOfMs <= this.#doubtedMs || now - freshAsOfMs > allowedMs) return false;
    // Renewed ahead of time, so that steady readers never wait for the leader.
    if (now - freshAsOfMs > allowedMs / 2) reads.refresh({ now });
    return true;
  }

  /** Whether no other node can lead at this moment. */
  holdsLease(): boolean {
    const { core, options } = this.#deps;
    if (!options.leaseReads || core.role !== 'leader') return false;
    const now = options.runtime.now();
    this.#checkClocks(now);
    return now < core.leaseUntil(this.#promiseOf);
  }

  #checkClocks(now: number): void {
    if (this.#clocks.check(now)) return;
    const { core } = this.#deps;
    core.clock(now);
    core.dropLease();
    this.#doubtedMs = now;
  }

  readonly #promiseOf = (id: number): number => this.#deps.registry.factsOf(id)?.leaseMs ?? 0;
}
