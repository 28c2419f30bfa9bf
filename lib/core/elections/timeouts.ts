/**
 * Everything that happens because time passes: a leader sends heartbeats and checks whether it still has a quorum, and
 * the other nodes notice a missing leader. The deadlines are set where their reasons are (election.ts, replication.ts,
 * quiescence.ts).
 */
import { awaitsVotes, checkQuorum, mayCampaign, renewQuorum, forgetLeader } from './election.ts';
import { boundByPromise, dropLease } from './lease.ts';
import { startPreVote } from './pre-vote.ts';
import { readDeadlineMs } from '../reads.ts';
import { sendHeartbeats } from '../replication.ts';
import { spareDeadlineMs } from '../spare-followers.ts';
import type { CoreState } from '../state.ts';
import { expireTransfer } from './transfer.ts';

/** Does everything that is due by now. */
export function runTimeouts(s: CoreState): void {
  if (s.role === 'leader') {
    expireTransfer(s);
    if (s.nowMs >= s.quorumDeadlineMs && !checkQuorum(s)) return;
    if (s.nowMs >= s.heartbeatDeadlineMs) {
      sendHeartbeats(s);
      renewQuorum(s);
    }
  } else if (s.nowMs >= campaignDueMs(s)) {
    if (mayCampaign(s) && !boundByPromise(s)) startPreVote(s);
    else forgetLeader(s);
  }
}

/** Returns when a node that does not lead gives up waiting for a leader, or for its own election. */
function campaignDueMs(s: CoreState): number {
  // A quick campaign waits until the new term is synced. The candidate of that term needs as long for its own vote, and
  // asks for others only then.
  if (s.leaderLost && s.leader === 0 && !s.hardStateDurable) return Infinity;
  return awaitsVotes(s) ? Math.max(s.electionDeadlineMs, s.votesDueMs) : s.electionDeadlineMs;
}

/** Returns when something is due next. */
export function nextDeadlineMs(s: CoreState): number {
  if (s.role !== 'leader') return campaignDueMs(s);
  return Math.min(s.heartbeatDeadlineMs, s.quorumDeadlineMs, spareDeadlineMs(s), readDeadlineMs(s));
}

/**
 * Called after this node itself has stalled (a blocked event loop, a stopped process). Messages that other nodes have
 * sent meanwhile may still be in the sockets, so this node gives them one heartbeat's time before it campaigns. A
 * leader waits longer before it takes their silence for the loss of its quorum: they can only answer what it says from
 * now on, and if all nodes share a process, they stalled as well. Only the first stall postpones a deadline: on an
 * overloaded machine every timer is late, and no node would ever lead, or stop leading.
 */
export function grantStallGrace(s: CoreState): void {
  const { heartbeatMs, electionTimeoutMs } = s.options;
  dropLease(s);
  if (s.stallGraceUsed) return;
  s.stallGraceUsed = true;
  if (s.role === 'leader') {
    s.quorumDeadlineMs = Math.max(s.quorumDeadlineMs, s.nowMs + electionTimeoutMs / 2);
  } else {
    s.electionDeadlineMs = Math.max(s.electionDeadlineMs, s.nowMs + heartbeatMs);
  }
}
