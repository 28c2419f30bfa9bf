import { PeerFeature } from '../../../protocol/peer/peer-handshake.ts';
import type { Index, NodeId } from '../../core/types.ts';
import type { CommonDeps } from '../common-deps.ts';

/** In election timeouts, a leader waits 0, 3, 15, ... before it tries a voter that may be no better off. */
const WAIT_GROWTH = 4;

export type SuccessorsDeps = Pick<CommonDeps, 'connected' | 'core' | 'options' | 'registry' | 'reports'>;

/** How a repair holds this node up. */
export interface Handicap {
  /** The entry that waits for a page; `Infinity` if none does. */
  readonly blockedIndex: Index;
  /** Only a follower can rewind, or fetch a snapshot. */
  readonly needs: 'rewind' | 'snapshot' | 'time';
}

/** Two nodes that have both given up their states would pass leadership back and forth. */
export function votersWithState({ core, reports }: Pick<CommonDeps, 'core' | 'reports'>): NodeId[] {
  return core.config.voters.filter((id) => reports.of(id)?.unwell !== true || reports.of(id)!.checkIndex > 0);
}

/** Finds the voters that would lead better than a node under repair. Two nodes must not each prefer the other for long. */
export class Successors {
  readonly #deps: SuccessorsDeps;
  readonly #notices: { indexOf(peer: NodeId): Index };
  /** How often this node has led during this repair, and the last of these terms. */
  #tenures = 0;
  #term = 0;
  #triesAnyMs = 0;

  constructor(deps: SuccessorsDeps, notices: { indexOf(peer: NodeId): Index }) {
    this.#deps = deps;
    this.#notices = notices;
  }

  /** Called in each turn of a repair; with null if nothing holds this node up. */
  find(now: number, handicap: Handicap | null): NodeId[] {
    const { connected, core, options, registry, reports } = this.#deps;
    if (handicap === null) {
      this.#tenures = this.#term = this.#triesAnyMs = 0;
      return [];
    }
    const { blockedIndex, needs } = handicap;
    const onlyWaits = needs === 'time' && blockedIndex === Infinity;
    if (onlyWaits && core.role === 'leader' && core.term !== this.#term) {
      this.#term = core.term;
      this.#triesAnyMs = now + (WAIT_GROWTH ** this.#tenures++ - 1) * options.electionTimeoutMs;
    }
    const withState = votersWithState(this.#deps);
    return core.config.voters.filter((id) => {
      if (!connected.has(id)) return false;
      const index = this.#notices.indexOf(id);
      // One that is held up at a later entry waits for this node, and only as the leader can it send its snapshot.
      if (index > 0) return needs === 'snapshot' && index > blockedIndex;
      if (!withState.includes(id)) return false;
      // Version 0.2.0 sends no notices. With a damaged page it would hand the lead straight back.
      if (reports.of(id)?.unwell === true && !registry.supports(id, PeerFeature.repair)) return false;
      // A voter that is unwell may only have stalled a while ago, or be under repair too.
      return !onlyWaits || reports.of(id)?.unwell !== true || now >= this.#triesAnyMs;
    });
  }
}
