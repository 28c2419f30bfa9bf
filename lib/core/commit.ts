/** Commitment: Raft 5.3 and 5.4.2. */
import { invariant } from './invariant.ts';
import { configCommitted } from './membership.ts';
import { writeValue } from './quorum.ts';
import { termCommitted } from './reads.ts';
import { chooseSpares } from './spare-followers.ts';
import type { CoreState } from './state.ts';
import type { Index } from './types.ts';

/** Advances the leader's commit index to what a quorum holds durably. */
export function maybeCommit(s: CoreState): void {
  // The leader counts its own log only up to what is durable, never up to what it has appended. A one-node cluster is
  // no exception.
  const index = quorumIndex(s, s.durableIndex);
  if (index === Infinity || index <= s.commitIndex) return;
  // Counting replicas commits only entries of the current term; older ones are committed with them (figure 8 shows
  // why).
  if (s.log.termAt(index) !== s.term) return;
  const before = s.commitIndex;
  advanceCommit(s, index);
  chooseSpares(s);
  // Tell the followers soon, even if the leader was about to sleep for longer.
  s.heartbeatDeadlineMs = Math.min(s.heartbeatDeadlineMs, s.nowMs + s.options.heartbeatMs);
  const termNews = before < s.termStartIndex && s.commitIndex >= s.termStartIndex;
  if (termNews) termCommitted(s);
  // With the first commit of a term, also handle a configuration that was committed before it: the last leader may have
  // died between committing a joint configuration and ending it, and no other node would ever finish it.
  const configNews = termNews || s.configs.currentIndex > before;
  if (configNews && s.configs.currentIndex <= s.commitIndex) configCommitted(s);
}

/**
 * Whether the core must learn that this node's own writes are durable: messages may wait for them, or they
 * may allow entries to be committed. A leader whose followers have not answered yet need not learn it,
 * because it cannot commit without their answers. Nor need a follower, if the only consequence is an ack that
 * the log can send directly.
 */
export function awaitsDisk(s: CoreState): boolean {
  if (s.gated.length > 0 || !s.hardStateDurable) return true;
  if (s.role !== 'leader') return s.quarantine !== null || s.pendingPersists.some((p) => p.ack === null);
  return quorumIndex(s, s.log.lastIndex) > s.commitIndex;
}

/**
 * Returns the highest index that enough voters hold for a write to be committed. `own` is the last index that counts as
 * held by the leader itself.
 */
function quorumIndex(s: CoreState, own: Index): Index {
  return writeValue(s.config, (id) => (id === s.id ? own : (s.progress.get(id)?.match ?? 0)));
}

export function advanceCommit(s: CoreState, index: Index): void {
  invariant(index >= s.commitIndex, 'COMMIT_REGRESSED', '% to %', s.commitIndex, index);
  invariant(
    index <= s.log.lastIndex,
    'COMMIT_BEYOND_LOG',
    'commit index % is beyond the last log index %',
    index,
    s.log.lastIndex,
  );
  s.commitIndex = index;
}
