import type { CordwoodError, ErrorCode } from '../../../protocol/errors.ts';
import type { Call } from '../calls/call.ts';
import type { ClusterLink } from '../link/cluster-link.ts';
import type { Sender } from './sender.ts';

/** A node that does not know a leader says so at once. One that is silent for longer has accepted the call. */
const ACCEPTED_MS = 2000;

/** Returns the error for a call whose time is over. It says whether the call may have run, and what it waited for. */
export function timeoutError(call: Call, sender: Sender, link: ClusterLink): CordwoodError {
  const kept = link.active === null ? link.book.refusal : null;
  const latest = call.refusal ?? whyHeld(call, sender);
  const refusal = kept ?? (latest === 'NO_LEADER' && hasLeaderNow(call) ? null : latest);
  // "There is no leader" says more than "it took too long", but only if the call certainly did not run.
  const code = refusal !== null && !call.mayHaveRun ? refusal : 'TIMEOUT';
  return call.failure(code, whyExpired(call, refusal, link));
}

/**
 * Whether there has been a leader since the call was refused for want of one, and a node has the call. For example, a
 * node that has just started finds no leader at first. Then it leads, and answers reads when it has applied its log.
 *
 * The queue's hold is 0 from when a leader is known again, and otherwise in the past.
 */
function hasLeaderNow({ connection, queue, deadline }: Call): boolean {
  return connection !== null && deadline - queue.holdUntil >= ACCEPTED_MS;
}

/**
 * Returns why a call was not sent that was not refused itself: the refusal that its session or its queue waited for.
 */
function whyHeld({ queue, wantsSession, session }: Call, sender: Sender): ErrorCode | null {
  if (wantsSession && session === null && sender.control.lastRefusal !== null)
    return sender.control.lastRefusal;
  // Any other refusal concerns only the call that was refused: a full session, for example, does not affect a command
  // with a key.
  return queue.needsLeader && queue.lastRefusal === 'NO_LEADER' ? 'NO_LEADER' : null;
}

function whyExpired(call: Call, refusal: ErrorCode | null, link: ClusterLink): string {
  const end = call.mayHaveRun ? 'it may still run' : 'it did not run';
  if (link.active === null) return `no answer in time; ${end}; not connected to ${link.book.describe()}`;
  if (refusal === 'NO_LEADER')
    return `no leader was found in time; ${end}${link.whyNoLeader === '' ? '' : `; ${link.whyNoLeader}`}`;
  if (refusal !== null) return `refused until the time limit (${refusal}); ${end}`;
  if (call.connection !== null) return `no answer in time; ${end}`;
  // The first command waits for a session, for which a majority must answer.
  return call.wantsSession && call.session === null
    ? `the cluster did not answer in time, so the command was not sent; ${end}`
    : `not sent in time; ${end}`;
}
