import type { NodeSummary } from '../../../protocol/peer/peer-summary.ts';
import { canElect, canWrite } from '../../core/quorum.ts';
import type { NodeId } from '../../core/types.ts';
import type { CommonParts } from '../common-parts.ts';

/** Election timeouts between two transfers, so that the next leader has time to reach the others. */
const PAUSE = 10;

export interface WriteReachParts extends Pick<
  CommonParts,
  'id' | 'core' | 'liveness' | 'hibernation' | 'electionTimeoutMs' | 'logger'
> {
  /** What the other nodes say about their connections. */
  readonly telemetry: {
    readonly known: { look(): void; of(id: NodeId): { summary: NodeSummary; atMs: number } | undefined };
  };
}

/**
 * Moves leadership to a node from which writes work. A leader keeps its role while enough voters confirm its reads. A
 * write may need more copies than that, or copies in other zones, and another node may reach those voters although this
 * one does not. If no node does, leadership stays where it is: reads continue, and an election would only interrupt
 * them.
 */
export class WriteReach {
  readonly #parts: WriteReachParts;
  /** Since when this leader has reached too few voters for a write. */
  #sinceMs = Infinity;
  #checkDueMs = 0;
  #handOverDueMs = 0;

  constructor(parts: WriteReachParts) {
    this.#parts = parts;
  }

  /** Called in each turn, so it must be cheap. */
  turn(now: number): void {
    if (now < this.#checkDueMs) return;
    const { core, electionTimeoutMs, hibernation, liveness, logger, telemetry } = this.#parts;
    this.#checkDueMs = now + electionTimeoutMs / 4;
    if (core.role !== 'leader' || canWrite(core.config, (id) => liveness.canVote(id))) {
      this.#sinceMs = Infinity;
      return;
    }
    this.#sinceMs = Math.min(this.#sinceMs, now);
    // The connections may have been lost only just now, or may still be in the making.
    if (now - this.#sinceMs < electionTimeoutMs || now < this.#handOverDueMs || core.transferring) return;
    telemetry.known.look();
    const target = core.config.voters.find((id) => this.#canLead(id));
    if (target === undefined || !hibernation.knowsIfLive(target)) return;
    this.#handOverDueMs = now + PAUSE * electionTimeoutMs;
    logger.warn({ target }, 'this leader hands over leadership: it reaches too few nodes for a write');
    core.transfer(target);
  }

  /** Whether `id` can take over, and reaches enough voters to be elected and to write. */
  #canLead(id: NodeId): boolean {
    const { core, id: own, liveness } = this.#parts;
    if (id === own || !liveness.canVote(id)) return false;
    const reaches = (other: NodeId): boolean => other === id || this.#areConnected(id, other);
    return canElect(core.config, reaches) && canWrite(core.config, reaches);
  }

  /**
   * Whether `id` reaches `other`. To a follower, a connection to a node that has stopped looks alive for a long time.
   * So if this node does not reach `other` itself, `other` must also have confirmed the connection since the trouble
   * began.
   */
  #areConnected(id: NodeId, other: NodeId): boolean {
    const { id: own, liveness } = this.#parts;
    const { known } = this.#parts.telemetry;
    if (known.of(id)?.summary.connected.includes(other) !== true) return false;
    if (other === own || liveness.canVote(other)) return true;
    const heard = known.of(other);
    return (
      heard !== undefined &&
      heard.atMs >= this.#sinceMs &&
      heard.summary.quarantine === '' &&
      heard.summary.connected.includes(id)
    );
  }
}
