import { Lane } from '../../../../protocol/constants.ts';
import { peerFrame } from '../../../../protocol/peer/peer-frame.ts';
import { encodeMergedReopen } from '../../../../protocol/peer/peer-merged.ts';
import { isMember } from '../../../core/quorum.ts';
import type { NodeId } from '../../../core/types.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { Membership } from '../members/membership.ts';
import type { ReadRouter } from '../read-router.ts';

export interface StayDeps extends Pick<CommonDeps, 'core' | 'loop' | 'transport' | 'electionTimeoutMs'> {
  readonly readRouter: Pick<ReadRouter, 'barrier'>;
  readonly membership: Pick<Membership, 'pending'>;
}

/**
 * On the leader: resolves to whether no hand-over of CRDTs that began before this call can still remove `member`.
 *
 * A leader proposes a removal only in the term in which its hand-over began (`MembershipChange`). The read shows that this
 * node has committed an entry in its term, and that no later term had a leader at the time of the call. Two cases remain:
 *
 * - The hand-over began in an earlier term. Its removal is in this node's log, or can never be committed.
 * - The hand-over began in this term, on this node. Its change is still running, is in the log, or has failed.
 *
 * In both cases, the member stays if no change is pending and the newest configuration has it. No clock takes part.
 */
export async function staysMember(deps: StayDeps, member: NodeId): Promise<boolean> {
  const { core, electionTimeoutMs, loop, membership } = deps;
  const { role, term } = core;
  if (role !== 'leader') return false;
  try {
    await deps.readRouter.barrier({ deadlineMs: loop.now + electionTimeoutMs });
  } catch {
    // The member asks again.
    return false;
  }
  const stillLeads = core.role === 'leader' && core.term === term && core.termCommitted && !loop.stopped;
  return stillLeads && !membership.pending && isMember(core.config, member);
}

/** Grants a member's request to accept CRDT changes again, if the member stays. Otherwise the request gets no response. */
export async function answerReopen(deps: StayDeps, member: NodeId, requestId: number): Promise<void> {
  if (!(await staysMember(deps, member))) return;
  deps.transport.send(member, Lane.control, peerFrame(encodeMergedReopen, { isGranted: true, requestId }));
  deps.transport.flush();
}
