/** Leadership transfer (dissertation 3.10). The state belongs to one leader in one term and ends with it. */
import { becomeFollower, mayCampaign, startElection } from './election.ts';
import { isVoter } from '../quorum.ts';
import { isActive } from '../quiescence.ts';
import type { CoreState } from '../state.ts';
import type { NodeId, TimeoutNow } from '../types.ts';

/**
 * Starts handing leadership to `target`, or to the voter that is furthest along if `target` is 0. Proposals are refused
 * until the transfer is over. Returns the target, or 0 if there is none.
 */
export function startTransfer(s: CoreState, target: NodeId): NodeId {
  if (s.role !== 'leader') return 0;
  const to = target === 0 ? furthestVoter(s) : target;
  // A leader has progress for exactly the other members.
  if (!isVoter(s.config, to) || !s.progress.has(to)) return 0;
  s.transfer = { target: to, deadlineMs: s.nowMs + s.options.electionTimeoutMs, sent: false };
  maybeHandOver(s);
  return to;
}

/**
 * Sends `TimeoutNow` once the target has confirmed, since it was last out of reach, that it has the whole log. Without
 * that, a target that came back with older files would be elected by nodes that lack the same entries.
 */
export function maybeHandOver(s: CoreState): void {
  const t = s.transfer;
  if (!t || t.sent) return;
  const pr = s.progress.get(t.target);
  if (pr?.state !== 'replicate' || pr.match !== s.log.lastIndex) return;
  t.sent = true;
  s.leaseVoid = true;
  s.send(t.target, { kind: 'timeoutNow', term: s.term });
}

export function expireTransfer(s: CoreState): void {
  if (!s.transfer || s.nowMs < s.transfer.deadlineMs) return;
  s.transfer = null;
  // If no node took over, let the remaining nodes elect a leader.
  if (isRemoved(s)) becomeFollower(s, s.term, 0);
}

/** Called when the target can no longer take over. Returns whether this node still leads. */
export function loseTarget(s: CoreState): boolean {
  s.transfer = null;
  if (isRemoved(s)) leaveOffice(s);
  return s.role === 'leader';
}

/**
 * Called when the leader is no longer a voter and has completed its own removal. It hands over instead of falling
 * silent.
 */
export function leaveOffice(s: CoreState): void {
  if (startTransfer(s, 0) === 0) becomeFollower(s, s.term, 0);
}

/** Whether the removal of this node's vote is committed, so that it has no reason left to lead. */
function isRemoved(s: CoreState): boolean {
  return !s.isVoter && s.configs.currentIndex <= s.commitIndex;
}

export function handleTimeoutNow(s: CoreState, m: TimeoutNow): void {
  if (m.term === s.term && mayCampaign(s)) startElection(s, true);
}

/** Gives up leadership without naming a successor. */
export function stepDown(s: CoreState): void {
  if (s.role === 'leader') becomeFollower(s, s.term, 0);
}

function furthestVoter(s: CoreState): NodeId {
  let best: NodeId = 0;
  let bestMatch = -1;
  for (const pr of s.progress.values()) {
    if (!isVoter(s.config, pr.id) || !isActive(s, pr) || pr.match <= bestMatch) continue;
    // This voter is in quarantine (quarantine.ts) and does not campaign, even if it gets `TimeoutNow`.
    if (pr.match < pr.neededIndex) continue;
    best = pr.id;
    bestMatch = pr.match;
  }
  return best;
}
