import type { Index, NodeId } from '../../../core/types.ts';
import { EFFECTS_LEVEL } from '../../../machine/engine-levels.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';

/** How often a leader that waits looks whether further peers have stored its first entry. */
const REVIEW_MS = 2;

export type TakeOverCheckDeps = Pick<CommonDeps, 'id' | 'core' | 'state' | 'connected' | 'options' | 'wake'>;

/** What the comparison of answers has found so far. */
interface Comparison {
  /** Whether the sum of a peer was equal at `index` or later, or is known to differ. */
  hasCompared(peer: NodeId, index: Index): boolean;
  /** Whether a difference has yet to be judged. */
  isDisputed(): boolean;
}

/**
 * Keeps a new leader of a user's machine from answering until it has compared its state with those of the other voters. Its
 * predecessor may have run other code, and have answered a moment ago. If this leader answered too, clients would have been
 * told two histories, and only an operator could choose.
 *
 * That takes a round trip. A peer that is silent gets one heartbeat, because it may be the leader that froze.
 */
export class TakeOverCheck {
  readonly #deps: TakeOverCheckDeps;
  readonly #comparison: Comparison;
  /** The last term in which this node has ended the check, and the last in which it has begun it. */
  #endedTerm = 0;
  #begunTerm = 0;
  #sinceMs = 0;
  /** Peers that have been told that the first entry is committed. */
  readonly #told = new Set<NodeId>();
  #cancel: (() => void) | null = null;

  constructor(deps: TakeOverCheckDeps, comparison: Comparison) {
    this.#deps = deps;
    this.#comparison = comparison;
  }

  /** Whether this node leads, and may not answer yet. */
  get isPending(): boolean {
    const { core, state } = this.#deps;
    return state.effects !== null && core.role === 'leader' && core.term !== this.#endedTerm;
  }

  /** The last entry that may be applied. */
  get limit(): Index {
    return this.isPending ? this.#deps.core.termStartIndex : Infinity;
  }

  /** Whether all entries of earlier leaders are applied, so that only the comparison is missing. */
  get isWaiting(): boolean {
    return this.#deps.state.appliedIndex >= this.limit;
  }

  /** Called when an entry has been applied, or something has been compared. */
  readonly review = (): void => {
    if (!this.isWaiting) return;
    const { core, options, wake } = this.#deps;
    const nowMs = options.runtime.now();
    if (this.#begunTerm !== core.term) {
      this.#begunTerm = core.term;
      this.#sinceMs = nowMs;
      this.#told.clear();
    }
    this.close();
    const waitedMs = nowMs - this.#sinceMs;
    const awaited = this.#awaited(waitedMs);
    if (
      waitedMs >= options.electionTimeoutMs / 2 ||
      (awaited.length === 0 && !this.#comparison.isDisputed())
    ) {
      this.#endedTerm = core.term;
      wake();
      return;
    }
    this.#cancel = options.runtime.timer(REVIEW_MS, this.review);
    // Notify these peers now. Otherwise they would apply the entry, and report their sums, only after the
    // next heartbeat.
    for (const peer of awaited.filter((id) => this.#hasFirstEntry(id) && !this.#told.has(id))) {
      this.#told.add(peer);
      core.peerReached(peer);
      wake();
    }
  };

  close(): void {
    this.#cancel?.();
    this.#cancel = null;
  }

  #awaited(waitedMs: number): NodeId[] {
    const { connected, core, id: own, options, state } = this.#deps;
    if (state.engineLevel < EFFECTS_LEVEL) return [];
    return core.config.voters.filter(
      (id) =>
        id !== own &&
        connected.has(id) &&
        (waitedMs < options.heartbeatMs || this.#hasFirstEntry(id)) &&
        !this.#comparison.hasCompared(id, core.termStartIndex - 1),
    );
  }

  #hasFirstEntry(peer: NodeId): boolean {
    const { core } = this.#deps;
    return (core.progressOf(peer)?.match ?? 0) >= core.termStartIndex;
  }
}
