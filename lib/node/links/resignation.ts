import { canElect, canWrite } from '../../core/quorum.ts';
import type { NodeId } from '../../core/types.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { LinkChecks } from './link-checks.ts';

// All times here are counted in election timeouts.

/** Longer than one election. This node has the longest log, so it would win if it took part. */
const SIT_OUT = 3;
/** The pause between two resignations of a node doubles from the first value to the second. */
const MIN_PAUSE = 5;
const MAX_PAUSE = 80;

export interface ResignationDeps extends Pick<
  CommonDeps,
  'core' | 'electionTimeoutMs' | 'id' | 'liveness' | 'logger' | 'wake'
> {
  readonly links: Pick<LinkChecks, 'announceResignation' | 'isUnreliable' | 'isSurveying' | 'of'>;
}

/**
 * Makes a leader step down if its heartbeats reach a quorum but its entries do not, or only after retransmissions. It
 * cannot transfer leadership, because a successor would first need its last entries.
 *
 * It steps down only for nodes that have shown that they can replicate without it. If every link has the fault, a new leader
 * might not commit even its first entry, and could then answer no read. This one still can.
 */
export class Resignation {
  readonly #deps: ResignationDeps;
  #pause = 0;
  #lastMs = -Infinity;

  constructor(deps: ResignationDeps) {
    this.#deps = deps;
  }

  turn(nowMs: number): void {
    const { core, electionTimeoutMs, links, liveness, logger, wake } = this.#deps;
    if (!links.isSurveying(nowMs) || core.role !== 'leader') return;
    const elapsed = (nowMs - this.#lastMs) / electionTimeoutMs;
    const failed = core.config.members.map(({ id }) => id).filter((id) => links.isUnreliable(id));
    if (elapsed < this.#pause || failed.length === 0) return;
    if (canWrite(core.config, (id) => liveness.isLive(id) && !failed.includes(id))) return;
    const successors = core.config.voters.filter((id) => this.#canLead(id, nowMs));
    if (successors.length === 0) return;
    this.#pause = elapsed > 2 * MAX_PAUSE ? MIN_PAUSE : Math.min(2 * this.#pause, MAX_PAUSE);
    this.#lastMs = nowMs;
    logger.warn(
      { failed, successors },
      'this leader is stepping down: its links do not reliably carry entries to a quorum',
    );
    wake();
    core.stepDown(SIT_OUT * electionTimeoutMs);
    // Their voters must know too, or they would refuse pre-votes for an election timeout.
    links.announceResignation(successors.flatMap((id) => [id, ...links.of(id)!.peerStatus(nowMs)!.reaches]));
  }

  /** Whether `candidate` has working links to enough other voters to be elected and to write. */
  #canLead(candidate: NodeId, nowMs: number): boolean {
    const { core, id: self, links, liveness } = this.#deps;
    const reaches = links.of(candidate)?.peerStatus(nowMs)?.reaches;
    if (reaches === undefined || !liveness.canVote(candidate)) return false;
    const isInQuarantine = (id: NodeId): boolean => liveness.isLive(id) && !liveness.canVote(id);
    const helps = (id: NodeId): boolean =>
      id === candidate || (id !== self && reaches.includes(id) && !isInQuarantine(id));
    return canElect(core.config, helps) && canWrite(core.config, helps);
  }
}
