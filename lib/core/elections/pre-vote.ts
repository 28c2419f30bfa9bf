/**
 * Pre-votes (dissertation 9.6): a node that misses the leader first asks whether it could win, and only then disturbs
 * the others with a new term. If several nodes ask at once, one of them continues.
 */
import {
  armCampaignTimer,
  awaitsVotes,
  campaignWithin,
  leaderAlive,
  mayVote,
  refuse,
  requestVotes,
  startElection,
} from './election.ts';
import { voteResult } from '../quorum.ts';
import { failReads } from '../reads.ts';
import { wakeLeader } from '../quiescence.ts';
import type { CoreState } from '../state.ts';
import type { NodeId, VoteRequest } from '../types.ts';

/** Asks whether an election could be won, without disturbing the other nodes. */
export function startPreVote(s: CoreState): void {
  armCampaignTimer(s);
  s.role = 'preCandidate';
  s.campaignedAtMs = s.nowMs;
  // This node can grant another node's pre-vote only while it has no leader itself.
  if (s.leader !== 0) {
    failReads(s);
    s.missedLeader = s.leader;
  }
  s.leader = 0;
  s.votes.clear();
  s.votes.set(s.id, true);
  s.campaignByTransfer = false;
  if (voteResult(s.config, s.votes) === 'won') {
    startElection(s, false);
    return;
  }
  requestVotes(s, true, s.term + 1);
}

/**
 * Whether this node has just voted. The node that it voted for most likely leads by now, but has not been heard from
 * yet.
 */
export function justVoted(s: CoreState): boolean {
  return s.leader === 0 && s.nowMs - s.votedAtMs < s.options.heartbeatMs;
}

/**
 * Whether this node is a candidate whose votes may still be under way. Counter-example without this: 1 and 2 ask for
 * votes in term 1 at once and refuse each other; 2 asks 1 whether it could win term 2, and 1 says yes; then 3's vote
 * makes 1 the leader of term 1, and 2 deposes it. Two candidates that have split the votes still get on: the first one
 * to try again is no longer a candidate, and grants the other's pre-vote.
 */
function justCampaigned(s: CoreState): boolean {
  return awaitsVotes(s) || (s.role === 'candidate' && s.nowMs - s.campaignedAtMs < s.options.heartbeatMs);
}

/**
 * Whether this node goes before a rival. If two nodes ask each other at once and each could win, the one with the lower
 * id goes first, unless the other has already refused it. Before this rule, two of five failovers after a `kill -9`
 * began with split votes and took 70 ms, not 40.
 */
function goesFirst(s: CoreState, rival: NodeId, m: VoteRequest): boolean {
  if (s.role !== 'preCandidate' || s.nowMs - s.campaignedAtMs > 2 * s.options.lostLeaderDelayMs) return false;
  if (s.id > rival || s.votes.get(rival) === false) return false;
  return m.term === s.term + 1 && m.lastIndex === s.log.lastIndex && m.lastTerm === s.log.lastTerm;
}

/**
 * Answers pre-vote requests and counts pre-votes once everything that arrived with them has been read. A process that
 * stalled finds a node's request and the leader's heartbeats in different sockets, and may read the request first. A
 * node that was cut off finds an old vote before the heartbeats that followed it. Acting on either would depose a
 * leader that all nodes hear.
 */
export function settlePreVotes(s: CoreState): void {
  if (s.preVotesAsked.length > 0) {
    for (const { from, request } of s.preVotesAsked.splice(0)) answerPreVote(s, from, request);
  }
  if (s.role === 'preCandidate' && voteResult(s.config, s.votes) === 'won') startElection(s, false);
}

function answerPreVote(s: CoreState, from: NodeId, m: VoteRequest): void {
  if (!mayVote(s, m)) {
    refuse(s, from, true);
    return;
  }
  const possible =
    m.term > s.term || (m.term === s.term && s.leader === 0 && (s.vote === 0 || s.vote === from));
  const taken = (justVoted(s) && s.vote !== from) || justCampaigned(s) || goesFirst(s, from, m);
  const open = possible && !taken && !leaderAlive(s);
  if (open && s.log.isUpToDate(m.lastIndex, m.lastTerm)) {
    s.send(from, { kind: 'voteResponse', term: m.term, pre: true, granted: true });
    // The other node will ask for votes now. If this node did the same, the votes would be split.
    s.electionDeadlineMs = Math.max(s.electionDeadlineMs, s.nowMs + 2 * s.options.lostLeaderDelayMs);
    return;
  }
  refuse(s, from, true);
  wakeLeader(s);
  // Two nodes miss a leader now, and the one that asked cannot win. A leader that freezes under load leaves followers
  // with logs of different lengths. Waiting for the election timer of the node with the longer log would cost another
  // half an election timeout on average.
  if (open) campaignWithin(s, s.options.lostLeaderDelayMs);
}
