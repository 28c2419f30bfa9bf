import type { RaftCore } from '../../core/raft-core.ts';
import type { NodeId } from '../../core/types.ts';
import type { PeerReports } from '../peers/peer-reports.ts';
import type { Runtime } from '../../util/runtime.ts';

export interface LivenessParts {
  readonly id: NodeId;
  readonly core: RaftCore;
  /** Peers whose control lane is up. */
  readonly connected: ReadonlySet<NodeId>;
  readonly reports: PeerReports;
  readonly runtime: Runtime;
}

/** Knows which nodes work at the moment, as seen from this one. Only a leader regularly hears from all others. */
export class Liveness {
  readonly #parts: LivenessParts;

  constructor(parts: LivenessParts) {
    this.#parts = parts;
  }

  /** Whether a node answers. */
  isLive(id: NodeId): boolean {
    const { core, connected, runtime } = this.#parts;
    if (id === this.#parts.id) return true;
    if (!connected.has(id)) return false;
    const progress = core.progressOf(id);
    return progress === undefined || core.isActive(progress, runtime.now());
  }

  /**
   * Whether a node can vote and acknowledge entries, as far as this node knows: it answers, and is not in quarantine. A
   * change that made a node in quarantine part of a majority would wait until that node has fetched its log. If the
   * leader were lost meanwhile, it would wait forever: no node is elected without that node's vote, and it does not
   * vote before there is a leader.
   */
  canVote(id: NodeId): boolean {
    if (!this.isLive(id)) return false;
    const { core, reports } = this.#parts;
    const progress = core.progressOf(id);
    // Check both: a new leader has not learned of a loss yet, and an old one may learn of it before the next report.
    const whole = progress === undefined || progress.match >= progress.neededIndex;
    return whole && reports.of(id)?.quarantined !== true;
  }
}
