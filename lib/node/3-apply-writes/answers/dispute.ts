import type { PeerReport } from '../../../../protocol/peer/peer-report.ts';
import type { NodeId } from '../../../core/types.ts';
import type { AnsweredBy } from './divergence.ts';
import type { Difference } from './effects-exchange.ts';

/** What a node has found out about a peer whose sum of answers differs from its own. */
export interface Dispute {
  /** The last sum that differed. */
  report: Pick<PeerReport, 'checkIndex' | 'answersHash'>;
  /** The peer led when it had that sum, and this node has answered nothing that the two have not agreed on. */
  isWithLeader?: boolean;
  /** The first difference. Undefined while the nodes are looking for it; null if they have not found it. */
  difference?: Difference | null;
  /** The peer has not answered the query, or has abstained, so it is asked again after its next report. */
  isUnanswered?: boolean;
  /** The peer has reported no sum since the query. The dispute ends unless the answer is a contradiction. */
  isSumWithdrawn?: boolean;
  /** What the other voters have done differently from this node. Undefined until they are asked, null until they have said. */
  others?: readonly Difference[] | null;
  /** The last entry that the query has covered. */
  askedIndex?: number;
  /**
   * The peer has yet to report its results for the entries that this node has answered after `askedIndex`.
   */
  awaitsLaterEntries?: boolean;
  /** No two nodes agree, so the machine is at fault and not a node. */
  isOfMachine?: boolean;
  /** The voters that have yet to say whether they have answered the entry. Undefined unless this node has paused for it. */
  awaited?: Set<NodeId>;
  /** The pause has lasted for a heartbeat, and has been logged. */
  isLogged?: boolean;
}

/** Whether the other node gave a client a result that differs from this node's. */
export function isContradiction(answeredBy: AnsweredBy | undefined): boolean {
  return answeredBy === 'other' || answeredBy === 'both';
}

/** Whether the facts of a dispute are still being gathered. */
export function isOpen(dispute: Dispute): boolean {
  return (
    dispute.difference === undefined ||
    dispute.others === null ||
    dispute.awaitsLaterEntries === true ||
    isPaused(dispute)
  );
}

export function isPaused({ awaited }: Dispute): boolean {
  return awaited !== undefined && awaited.size > 0;
}

export function detailOf(difference: Difference | null | undefined): string {
  return difference?.text ? `. First, ${difference.text}` : '';
}
