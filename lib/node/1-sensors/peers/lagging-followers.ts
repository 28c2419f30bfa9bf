import type { RaftCore } from '../../../core/raft-core.ts';
import type { Index, NodeId } from '../../../core/types.ts';
import type { TurnLoop } from '../../0-base/loop/turn-loop.ts';
import { ANY_BUT_READS, type Causes, NO_CAUSE } from '../../0-base/loop/cause.ts';

interface LaggingFollowersDeps {
  readonly id: NodeId;
  readonly core: RaftCore;
  readonly loop: Pick<TurnLoop, 'now'>;
  readonly electionTimeoutMs: number;
}

/**
 * The share of an election timeout in which a follower must store what is committed. A stopping voter stays for a whole election
 * timeout, so it is still there to commit the writes that the leader accepts during this time.
 */
const GRACE_SHARE = 1 / 4;

interface Lag {
  /** The index that the follower must reach next, and since when; `sinceMs` is `Infinity` while it lacks nothing. */
  index: Index;
  sinceMs: number;
  /** Whether the follower has missed its time, and has not reached an index in time since. */
  isLate: boolean;
  /** Whether the follower has reached an index since this node was elected. */
  isMeasured: boolean;
}

/**
 * Tells the leader which followers have caught up. One that is seconds behind answers heartbeats like any other, but a write that
 * needs its copy would commit after its caller has given up.
 *
 * Under load, a healthy follower lacks the latest committed entries most of the time. So the measure is time, as for Kafka's in-sync
 * replicas: a follower has caught up if it stores, within `GRACE_SHARE`, everything that was committed when that time began.
 */
export class LaggingFollowers {
  readonly #deps: LaggingFollowersDeps;
  readonly #lags = new Map<NodeId, Lag>();
  #term = 0;

  constructor(deps: LaggingFollowersDeps) {
    this.#deps = deps;
  }

  /** Whether a follower is known to lag. */
  isLate(id: NodeId): boolean {
    return this.#lags.get(id)?.isLate === true;
  }

  /** Whether a follower is known to have caught up. Directly after an election, neither this nor `isLate` is true. */
  hasCaughtUp(id: NodeId): boolean {
    const lag = this.#lags.get(id);
    return lag !== undefined && lag.isMeasured && !lag.isLate;
  }

  get wakesOn(): Causes {
    return this.#deps.core.role === 'leader' ? ANY_BUT_READS : NO_CAUSE;
  }

  turn(): void {
    const { core, electionTimeoutMs, id: own, loop } = this.#deps;
    if (core.role !== 'leader') {
      // Only another leader can have supplied a follower. Without one, the verdicts still hold when this node is elected again.
      if (core.leader !== 0 && this.#lags.size > 0) this.#lags.clear();
      return;
    }
    if (core.term !== this.#term) this.#beginTerm();
    // Until its first commit, a leader does not know how much of its log is committed.
    const needed = core.termCommitted ? core.commitIndex : core.lastIndex;
    for (const { id } of core.config.members) {
      if (id === own) continue;
      const lag = this.#lagOf(id);
      const match = core.progressOf(id)?.match ?? 0;
      const isOverdue = loop.now - lag.sinceMs > GRACE_SHARE * electionTimeoutMs;
      if (match >= needed) {
        lag.sinceMs = Infinity;
        lag.isLate = false;
        lag.isMeasured = true;
      } else if (lag.sinceMs === Infinity || match >= lag.index) {
        if (lag.sinceMs !== Infinity) {
          lag.isLate &&= isOverdue;
          lag.isMeasured = true;
        }
        lag.index = needed;
        lag.sinceMs = loop.now;
      } else lag.isLate ||= isOverdue;
    }
  }

  #beginTerm(): void {
    this.#term = this.#deps.core.term;
    for (const lag of this.#lags.values()) {
      lag.sinceMs = Infinity;
      lag.isMeasured = false;
    }
  }

  #lagOf(id: NodeId): Lag {
    let lag = this.#lags.get(id);
    if (lag === undefined)
      this.#lags.set(id, (lag = { index: 0, sinceMs: Infinity, isLate: false, isMeasured: false }));
    return lag;
  }
}
