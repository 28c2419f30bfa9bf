/**
 * Elections: Raft 5.2 and 5.4.1, with leader stickiness and CheckQuorum (6.2). Pre-votes are in pre-vote.ts.
 *
 * Departures from the paper, each explained where it is made: a candidate does not lead before its own vote is
 * durable, and a leader whose process is known to be gone is replaced without waiting for a timeout.
 */
import { boundByPromise, dropLease } from './lease.ts';
import { invariant } from '../invariant.ts';
import { Progress } from '../progress.ts';
import { canElect, canRead, isVoter, memberIds, voteResult } from '../quorum.ts';
import { failReads } from '../reads.ts';
import type { CoreState } from '../state.ts';
import { appendOwn } from '../replication.ts';
import { isActive, wakeLeader } from '../quiescence.ts';
import { EntryKind, type NodeId, type Term, type VoteRequest, type VoteResponse } from '../types.ts';

/** Each quick campaign doubles the pause before the next one; after this many, the ordinary timeout takes over. */
const MAX_QUICK_ATTEMPTS = 8;

/** Restarts the election timer. `restMs` is how long the leader has said that it will be silent. */
export function resetElectionTimer(s: CoreState, restMs = 0): void {
  s.quiescenceMs = restMs;
  s.electionDeadlineMs = s.nowMs + restMs + s.randomElectionTimeoutMs();
  s.stallGraceUsed = false;
}

/** Called for every message from the leader of this term. */
export function heardFromLeader(s: CoreState, restMs = 0): void {
  s.lastLeaderContactMs = s.nowMs;
  s.leaderLost = false;
  s.quickAttempts = 0;
  resetElectionTimer(s, restMs);
}

/**
 * Whether there seems to be a working leader, so that this node refuses to vote for others. Without this, a node that
 * returns from a partition would depose a leader that all others can reach.
 */
export function leaderAlive(s: CoreState): boolean {
  if (s.role === 'leader') return true;
  if (s.leader === 0 || s.leaderLost) return false;
  return s.nowMs - s.lastLeaderContactMs < s.options.electionTimeoutMs + s.quiescenceMs;
}

/** Makes this node a follower in `term`. `leader` is 0 if the leader is not known. */
export function becomeFollower(s: CoreState, term: Term, leader: NodeId): void {
  invariant(
    term >= s.term,
    'TERM_REGRESSED',
    'asked to become a follower in term %, but the current term is %',
    term,
    s.term,
  );
  if (term > s.term) {
    s.term = term;
    s.vote = 0;
    s.hardStateDirty = true;
    s.verifiedIndex = 0;
    s.lastAckedMatch = 0;
    // Do this even if the same node leads again, because it has forgotten what it was asked in the term before.
    failReads(s);
  } else {
    const same = leader === 0 || s.leader === 0 || s.leader === leader;
    invariant(same, 'TWO_LEADERS_IN_TERM', '% and % in %', s.leader, leader, term);
  }
  if (s.role === 'leader' || s.leader !== leader) failReads(s);
  if (s.role !== 'follower' || s.leader !== leader) resetElectionTimer(s);
  // `verifiedIndex` stays: a term has one leader, so what was verified is valid for the whole term, however often this
  // node loses sight of that leader.
  s.role = 'follower';
  s.leader = leader;
  s.leaderLost = false;
  s.votes.clear();
  s.progress.clear();
  s.transfer = null;
  s.heartbeatDeadlineMs = Infinity;
  s.quorumDeadlineMs = Infinity;
  s.ackDue = false;
}

/**
 * Whether this node's log has lost entries. A loss counts as soon as it is noticed, because the same input may include
 * a request for votes (quarantine.ts).
 */
export function hasLost(s: CoreState): boolean {
  return s.quarantine !== null || s.lossNoticed !== 0;
}

/**
 * Whether this node may ask for votes now. A node that is not a voter in its newest configuration still may if it is one
 * in any configuration since the last committed one (dissertation 4.2.2). The other nodes may have only that one, and
 * then they need this node's vote. If its log is longer than theirs, it refuses, so it must ask itself. Its own vote does
 * not count then.
 *
 * Looking at the last configuration but one is not enough, because a new leader may change what a write needs before the
 * last change of the members is committed (membership.ts).
 */
export function mayCampaign(s: CoreState): boolean {
  if (hasLost(s) || s.diskStalled) return false;
  if (s.nowMs < s.sitsOutUntilMs) return false;
  if (s.role === 'leader' || s.installing !== null) return false;
  return s.isVoter || s.configs.sinceCommitted(s.commitIndex).some(({ config }) => isVoter(config, s.id));
}

/** Starts a real candidacy in the next term (Raft 5.2). */
export function startElection(s: CoreState, byTransfer: boolean): void {
  armCampaignTimer(s);
  s.role = 'candidate';
  s.campaignedAtMs = s.nowMs;
  s.votesDueMs = s.nowMs + s.options.electionTimeoutMs;
  s.supporters = new Set([...s.votes.keys()].filter((id) => s.votes.get(id)));
  failReads(s);
  s.leader = 0;
  s.term++;
  s.vote = s.id;
  s.hardStateDirty = true;
  s.verifiedIndex = 0;
  s.lastAckedMatch = 0;
  s.votes.clear();
  s.campaignByTransfer = byTransfer;
  // Like everything said in this term, these requests wait until term and vote are durable. Our own vote counts from
  // then on.
  requestVotes(s, false, s.term);
}

/**
 * Forgets a silent leader on a node that may not campaign. Otherwise the node would name a dead leader, and send
 * clients there, forever. While it installs a snapshot it remembers the leader, because it has to report to it.
 */
export function forgetLeader(s: CoreState): void {
  resetElectionTimer(s);
  if (s.leader === 0 || s.installing !== null) return;
  failReads(s);
  s.leader = 0;
}

export function requestVotes(s: CoreState, pre: boolean, term: Term): void {
  const message: VoteRequest = {
    kind: 'voteRequest',
    term,
    pre,
    lastIndex: s.log.lastIndex,
    lastTerm: s.log.lastTerm,
    transfer: !pre && s.campaignByTransfer,
  };
  for (const id of memberIds(s.config)) {
    if (id !== s.id && isVoter(s.config, id)) s.send(id, message);
  }
}

/**
 * Sets when to campaign again. While the loss of the leader is fresh, failed campaigns are repeated after short,
 * growing, random pauses.
 */
export function armCampaignTimer(s: CoreState): void {
  resetElectionTimer(s);
  if (s.leaderLost && s.quickAttempts < MAX_QUICK_ATTEMPTS) {
    const pauseMs = s.options.lostLeaderDelayMs * 2 ** s.quickAttempts++;
    s.electionDeadlineMs = Math.min(s.electionDeadlineMs, s.nowMs + s.random.between(pauseMs, 2 * pauseMs));
  }
}

/**
 * Called when the leader's connection ended and its host refuses new ones. Its process is gone, so there is no need to
 * wait for a timeout.
 */
export function leaderConnectionRefused(s: CoreState, id: NodeId): void {
  if (s.role === 'leader' || s.leader !== id || s.leaderLost) return;
  // A firewall may refuse connections to a leader that is alive and relies on its lease.
  if (s.options.leases === true) return;
  suspectLeader(s, s.options.lostLeaderDelayMs);
}

/** Treats the leader as lost: this node asks for votes soon, and again after short pauses. */
export function suspectLeader(s: CoreState, delayMs: number): void {
  s.leaderLost = true;
  s.quickAttempts = 0;
  campaignWithin(s, delayMs);
}

/** Whether this node may vote at all. A log that has lost entries counts only as it was before (quarantine.ts). */
export function mayVote(s: CoreState, request: VoteRequest): boolean {
  const end = s.quarantine?.lostEnd ?? null;
  const { lastIndex, lastTerm } = request;
  const coversLoss =
    end !== null && (lastTerm > end.term || (lastTerm === end.term && lastIndex >= end.index));
  return (!hasLost(s) || coversLoss) && (request.transfer || !boundByPromise(s));
}

export function handleVoteRequest(s: CoreState, from: NodeId, m: VoteRequest): void {
  if (m.pre) {
    s.preVotesAsked.push({ from, request: m });
    return;
  }
  if (!mayVote(s, m)) {
    refuse(s, from, false);
    return;
  }
  // Check stickiness before the term: adopting the term would depose the leader just as a vote would.
  if (!m.transfer && m.term > s.term && leaderAlive(s)) {
    refuse(s, from, false);
    wakeLeader(s);
    return;
  }
  if (m.term < s.term) {
    refuse(s, from, false);
    return;
  }
  if (m.term > s.term) becomeFollower(s, m.term, 0);
  const canVote = s.vote === from || (s.vote === 0 && s.leader === 0);
  // A learner answers too, because it may have been promoted without knowing it yet. The candidate's configuration
  // decides whether its vote counts.
  if (!canVote || s.role === 'leader' || !s.log.isUpToDate(m.lastIndex, m.lastTerm)) {
    refuse(s, from, false);
    return;
  }
  if (s.vote === 0) {
    s.vote = from;
    s.hardStateDirty = true;
  }
  s.votedAtMs = s.nowMs;
  resetElectionTimer(s);
  s.send(from, { kind: 'voteResponse', term: m.term, pre: false, granted: true });
}

/** Asks for votes within `delayMs`, unless a leader is heard first. */
export function campaignWithin(s: CoreState, delayMs: number): void {
  s.electionDeadlineMs = Math.min(s.electionDeadlineMs, s.nowMs + s.random.between(0, delayMs));
}

export function refuse(s: CoreState, to: NodeId, pre: boolean): void {
  s.send(to, { kind: 'voteResponse', term: s.term, pre, granted: false });
}

export function handleVoteResponse(s: CoreState, from: NodeId, m: VoteResponse): void {
  if (m.pre) {
    if (m.granted) {
      // A candidacy begins with the first quorum of pre-votes, so the others arrive during it.
      if (m.term === s.term) s.supporters.add(from);
      if (s.role !== 'preCandidate' || m.term !== s.term + 1) return;
    } else {
      if (m.term > s.term) {
        const lost = s.leaderLost;
        becomeFollower(s, m.term, 0);
        // A newer term does not make the loss of the old leader any less certain.
        s.leaderLost = lost;
        if (lost) armCampaignTimer(s);
        return;
      }
      if (s.role !== 'preCandidate') return;
    }
  } else {
    if (m.term > s.term) {
      becomeFollower(s, m.term, 0);
      return;
    }
    if (s.role !== 'candidate' || m.term !== s.term) return;
  }
  if (!s.votes.has(from)) s.votes.set(from, m.granted);
  if (m.pre) return;
  countVotes(s);
  // There would be no candidate if a majority had not missed the leader, so a node that refuses has most likely voted
  // for a rival. Without this, votes that split after a leader froze left the cluster without a leader for another
  // election timeout.
  if (!m.granted && !s.leaderLost && !s.campaignByTransfer && !mayStillWin(s))
    suspectLeader(s, s.options.lostLeaderDelayMs);
}

/**
 * Whether the nodes that have not refused can still elect this one. The missed leader does not count, because it will
 * not answer.
 */
function mayStillWin(s: CoreState): boolean {
  return canElect(s.config, (id) => s.votes.get(id) ?? id !== s.missedLeader);
}

/**
 * Whether this candidate is winning, and waits only for disks: the nodes that granted its pre-vote and have not refused
 * since are enough to elect it. Each vote is synced before it is sent, which can take longer than the pause between two
 * quick campaigns. Another campaign would discard those votes, and need the same syncs again.
 */
export function awaitsVotes(s: CoreState): boolean {
  if (s.role !== 'candidate' || s.nowMs >= s.votesDueMs) return false;
  return canElect(s.config, (id) => s.votes.get(id) ?? s.supporters.has(id));
}

/** Counts this node's own vote once its term and vote are durable. */
export function ownVoteDurable(s: CoreState): void {
  if (s.role !== 'candidate' || !s.hardStateDurable || s.vote !== s.id) return;
  // The requests leave only now. A voter may have to finish another sync before it begins that of its vote.
  const { electionTimeoutMs, heartbeatMs } = s.options;
  const syncMs = s.nowMs - s.campaignedAtMs;
  s.votesDueMs = s.nowMs + Math.min(heartbeatMs + 2 * syncMs, electionTimeoutMs);
  s.votes.set(s.id, true);
  countVotes(s);
}

function countVotes(s: CoreState): void {
  // The votes were granted for the log as it was before the loss. Counter-example: a node with an empty directory,
  // which had started its cluster alone, learned from the others that it must not take part while its own vote was
  // still being written, and then became leader.
  if (hasLost(s) || voteResult(s.config, s.votes) !== 'won') return;
  // A node does not lead before its own term and vote are durable. Counter-example: a node that was elected by others'
  // votes replicates (T, i, x) to one node, crashes before its own fsync, restarts at T − 1, campaigns for T again, is
  // granted the same votes again (repeating a grant is legal) and appends a different (T, i, y).
  if (s.hardStateDurable) becomeLeader(s);
}

function becomeLeader(s: CoreState): void {
  invariant(s.hardStateDurable, 'LEADER_NOT_DURABLE', 'term %', s.term);
  s.role = 'leader';
  s.leader = s.id;
  s.leaderLost = false;
  s.quickAttempts = 0;
  s.votes.clear();
  s.progress.clear();
  s.transfer = null;
  s.leaseVoid = false;
  dropLease(s);
  s.ackDue = false;
  syncProgress(s);
  s.quorumDeadlineMs = s.nowMs + s.options.electionTimeoutMs;
  s.stallGraceUsed = false;
  // Send heartbeats at once, so that every follower knows its leader before its own timer runs out.
  s.heartbeatDeadlineMs = s.nowMs;
  s.quietIndex = 0;
  s.quietSinceMs = s.nowMs;
  s.termStartIndex = appendOwn(s, EntryKind.noop, null, s.options.emptyEntryBytes);
}

/** Gives every member of the configuration in force a place in the progress table. */
export function syncProgress(s: CoreState): void {
  const members = memberIds(s.config);
  for (const id of members) {
    if (id !== s.id && !s.progress.has(id)) {
      s.progress.set(id, new Progress(id, s.log.lastIndex + 1, s.nowMs));
    }
  }
}

/** CheckQuorum: a leader that cannot reach a quorum steps down. Returns whether it still leads. */
export function checkQuorum(s: CoreState): boolean {
  if (renewQuorum(s)) return true;
  becomeFollower(s, s.term, 0);
  return false;
}

/**
 * Postpones the next check if a quorum has been heard recently. Each round of heartbeats does so too, because a check
 * between two rounds would wake an idle leader once more and see nothing new.
 */
export function renewQuorum(s: CoreState): boolean {
  const alive = canRead(s.config, (id) => {
    const pr = s.progress.get(id);
    return id === s.id || (pr !== undefined && isActive(s, pr));
  });
  if (alive) {
    const leastMs = s.nowMs + s.options.electionTimeoutMs / 2;
    s.quorumDeadlineMs = Math.max(s.quorumDeadlineMs, s.heartbeatDeadlineMs, leastMs);
    s.stallGraceUsed = false;
  }
  return alive;
}
