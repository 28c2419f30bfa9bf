/**
 * Leader leases (dissertation 6.4.1), opt-in: reads that need not ask a quorum, as long as clocks run at nearly the
 * same speed.
 *
 * A voter that acknowledged a heartbeat votes for no other node for an election timeout by its own clock. So no other
 * node can lead as long as enough voters have to wait, counted from when the heartbeats were *sent*. An ordinary voter
 * would break this promise in three cases in which a voter with leases keeps it:
 * - It restarts. A voter that has just started does not vote for one timeout, because it may have promised something
 *   before. It waits for its own timeout, so a node that is started with a shorter one must have been down for the old
 *   one (docs/operations.md, "Leases").
 * - The leader's port refuses connections. That may be a firewall.
 * - It learns of a higher term.
 *
 * Votes that the leader itself asked for (transfer) are exempt. Once it has asked, it has no lease for the rest of its
 * term, because the message may be on its way for a long time.
 */
import { readValue } from '../quorum.ts';
import type { CoreState } from '../state.ts';
import type { NodeId } from '../types.ts';

/** Clock speeds may differ by this share, so a leader relies on that much less than what was promised. */
export const CLOCK_DRIFT = 0.1;

/** Whether this voter may have promised not to vote now. */
export function boundByPromise(s: CoreState): boolean {
  if (s.options.leases !== true) return false;
  const { config } = s;
  // A single voter has made no promise to any node that could still lead.
  if (config.outgoing.length === 0 && config.voters.length === 1 && config.voters[0] === s.id) return false;
  return s.nowMs < Math.max(s.startedMs, s.lastLeaderContactMs) + s.options.electionTimeoutMs;
}

/**
 * Returns the time, by this node's clock, until which no other node can lead; −Infinity without a lease. `promiseMs`
 * returns for how long a voter promises to vote for no other node, or 0 if it makes no promise.
 */
export function leaseUntil(s: CoreState, promiseMs: (id: NodeId) => number): number {
  if (s.options.leases !== true || s.role !== 'leader' || s.commitIndex < s.termStartIndex) return -Infinity;
  if (s.transfer !== null || s.leaseVoid) return -Infinity;
  // Counter-example without this: node 1 leads {1, 2} and changes the members to {2}. Node 2 dies with the new
  // configuration on its disk and restarts. As the only voter it is bound by no promise, so it leads and commits, while
  // node 1 relies on what node 2 acknowledged before. And while node 1 is about to become a voter again, node 2 may
  // restart without having received that configuration (core seed 332094427).
  if (!s.isVoter || s.configs.currentIndex > s.commitIndex) return -Infinity;
  return readValue(s.config, (id) => {
    if (id === s.id) return Infinity;
    const sentMs = s.progress.get(id)?.ackedSentMs ?? -Infinity;
    const promise = promiseMs(id);
    return promise > 0 && sentMs > s.leaseFloorMs ? sentMs + promise * (1 - CLOCK_DRIFT) : -Infinity;
  });
}

/** Excludes heartbeats sent up to now from the lease, even if they are acknowledged later. */
export function dropLease(s: CoreState): void {
  s.leaseFloorMs = s.nowMs;
}
