import type { Index, NodeId } from '../../../core/types.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import { GrowingPause } from '../../5-leadership/growing-pause.ts';

export type BetterLeadersDeps = Pick<CommonDeps, 'connected' | 'core' | 'options' | 'reports'>;

/** Describes what a node under repair is waiting for. */
export interface Handicap {
  /** The entry that waits for a page; `Infinity` if none does. */
  readonly blockedIndex: Index;
  /** Only a follower can rewind, or fetch a snapshot. */
  readonly needs: 'rewind' | 'snapshot' | 'time';
}

/**
 * Finds the voters that would lead better than this node, which is under repair; `rankSuccessors` chooses
 * among them. Two nodes must not prefer each other for long, or the leadership would keep moving between
 * them.
 */
export class BetterLeaders {
  readonly #deps: BetterLeadersDeps;
  readonly #notices: { indexOf(peer: NodeId): Index };
  /**
   * Before it tries an unwell voter, a leader waits 0, 3, 15, ... election timeouts in its successive terms
   * of one repair.
   */
  readonly #pause: GrowingPause;
  #term = 0;

  constructor(deps: BetterLeadersDeps, notices: { indexOf(peer: NodeId): Index }) {
    this.#deps = deps;
    this.#notices = notices;
    this.#pause = new GrowingPause({ first: 1, growth: 4 }, deps.options.electionTimeoutMs);
  }

  /** Called in each turn of a repair; with null if nothing holds this node up. */
  find(now: number, handicap: Handicap | null): NodeId[] {
    const { connected, core, options, reports } = this.#deps;
    if (handicap === null) {
      this.#term = 0;
      this.#pause.reset();
      return [];
    }
    const { blockedIndex, needs } = handicap;
    const onlyWaits = needs === 'time' && blockedIndex === Infinity;
    if (onlyWaits && core.role === 'leader' && core.term !== this.#term) {
      this.#term = core.term;
      this.#pause.begin(now - options.electionTimeoutMs);
    }
    return core.config.voters.filter((id) => {
      if (!connected.has(id)) return false;
      const index = this.#notices.indexOf(id);
      // A voter that is blocked at a later entry waits for this node, and can send its snapshot only as the
      // leader.
      if (index > 0) return needs === 'snapshot' && index > blockedIndex;
      if (!reports.hasState(id)) return false;
      // A voter that is unwell may only have stalled a while ago, or be under repair too.
      return !onlyWaits || reports.of(id)?.unwell !== true || this.#pause.isOver(now);
    });
  }
}
