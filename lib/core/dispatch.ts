import { becomeFollower, handleVoteRequest, handleVoteResponse } from './elections/election.ts';
import { handleLostLog, handleRefetch } from './recovery/quarantine.ts';
import { handleReadRequest, handleReadResponse } from './reads.ts';
import { handleAppend, handleAppendAck, handleHeartbeat, handleHeartbeatAck } from './replication.ts';
import { handleWake } from './quiescence.ts';
import type { CoreState } from './state.ts';
import { handleTimeoutNow } from './elections/transfer.ts';
import type { Index, Message, NodeId } from './types.ts';

/**
 * The most by which one message can raise the term: a hundred elections a second for three hundred years, more than a
 * node can have missed. Without this limit, one faulty peer could raise every node's term to the highest possible
 * number. Terms are stored on disk, so no leader could ever be elected again.
 */
const MAX_TERM_STEP = 2 ** 40;

/** Handles a message. For an append, returns the first index whose record the driver must take over, else 0. */
export function receive(s: CoreState, from: NodeId, m: Message): Index {
  if (m.term - s.term > MAX_TERM_STEP) return 0;
  if (m.kind === 'voteRequest') {
    handleVoteRequest(s, from, m);
    return 0;
  }
  if (m.kind === 'voteResponse') {
    handleVoteResponse(s, from, m);
    return 0;
  }
  if (m.term < s.term) {
    answerStale(s, from, m);
    return 0;
  }
  if (m.term > s.term) {
    becomeFollower(s, m.term, m.kind === 'append' || m.kind === 'heartbeat' ? from : 0);
  }
  switch (m.kind) {
    case 'append':
      return handleAppend(s, from, m);
    case 'appendAck':
      handleAppendAck(s, from, m);
      break;
    case 'heartbeat':
      handleHeartbeat(s, from, m);
      break;
    case 'heartbeatAck':
      handleHeartbeatAck(s, from, m);
      break;
    case 'rouse':
      handleWake(s);
      break;
    case 'timeoutNow':
      handleTimeoutNow(s, m);
      break;
    case 'readRequest':
      handleReadRequest(s, from, m);
      break;
    case 'readResponse':
      handleReadResponse(s, from, m);
      break;
    case 'lostLog':
      handleLostLog(s, from, m);
      break;
    case 'refetch':
      handleRefetch(s, from, m);
      break;
  }
  return 0;
}

/**
 * Answers a message of an older term, so that its sender learns the newer one. Otherwise a node that came back from a
 * partition with a higher term would be ignored forever by a leader whose appends it must refuse.
 */
function answerStale(s: CoreState, from: NodeId, m: Message): void {
  if (m.kind === 'append') {
    s.send(from, {
      kind: 'appendAck',
      term: s.term,
      match: 0,
      rejected: true,
      prevIndex: m.prevIndex,
      hintIndex: 0,
      hintTerm: 0,
    });
  } else if (m.kind === 'heartbeat') {
    s.send(from, { kind: 'heartbeatAck', term: s.term, readSeq: 0, sentAtMs: m.sentAtMs });
  } else if (m.kind === 'readRequest') {
    s.send(from, { kind: 'readResponse', term: s.term, token: m.token, index: 0, ok: false });
  }
}
