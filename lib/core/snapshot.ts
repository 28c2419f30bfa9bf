/**
 * Snapshots, seen from the log: compaction after a snapshot of this node, and installation of a leader's snapshot (Raft
 * 7).
 */
import { advanceCommit } from './commit.ts';
import { becomeFollower, heardFromLeader } from './elections/election.ts';
import { invariant } from './invariant.ts';
import { dropCreated } from './persistence.ts';
import type { CoreState } from './state.ts';
import type { Index, NodeId, SnapshotMeta, Term } from './types.ts';

/** Drops the entries up to `index`, which a durable snapshot covers. */
export function compact(s: CoreState, index: Index): void {
  invariant(
    index <= s.commitIndex,
    'LOG_RANGE',
    'cannot compact the log up to index %: the commit index is %',
    index,
    s.commitIndex,
  );
  if (index <= s.log.prevIndex) return;
  s.log.compactTo(index);
  s.configs.compactTo(index);
}

/**
 * Called for the chunks of a snapshot. They are a sign of life of the leader, and may be the only one for a while. They
 * may also be the first one: the snapshot must not be installed in an older term, whose leader need not have what it
 * holds.
 */
export function snapshotTraffic(s: CoreState, from: NodeId, term: Term): void {
  if (term < s.term) return;
  if (term > s.term || s.leader !== from || s.role !== 'follower') becomeFollower(s, term, from);
  heardFromLeader(s);
}

/**
 * Called when a complete snapshot has been received and is durable. Returns whether to install it; if so, call
 * `snapshotInstalled` afterwards. An older or equal snapshot is of no use, unless it `replacesState` that is wrong.
 */
export function beginInstall(s: CoreState, meta: SnapshotMeta, replacesState = false): boolean {
  const isUseless = replacesState ? meta.index < s.log.prevIndex : meta.index <= s.commitIndex;
  if (s.installing || isUseless || s.role === 'leader' || s.quarantine?.keepsLog === true) return false;
  // Stop any candidacy: a candidate that won meanwhile would lead with a log that is about to be replaced.
  if (s.role !== 'follower' || meta.term > s.term) becomeFollower(s, Math.max(s.term, meta.term), 0);
  s.installing = meta;
  return true;
}

/** Called when the machine holds the snapshot's state. With `keepsCovered`, a log that leads to it stays as it is. */
export function snapshotInstalled(s: CoreState, keepsCovered: boolean): void {
  const meta = s.installing;
  invariant(meta !== null, 'LOG_RANGE', 'no snapshot is being installed');
  s.installing = null;
  if (s.log.termAt(meta.index) === meta.term) {
    // The entries after the snapshot may come from this very leader, so keep them.
    s.durableIndex = Math.max(s.durableIndex, meta.index);
    if (!keepsCovered) {
      s.log.compactTo(meta.index);
      s.configs.compactTo(meta.index);
    }
  } else {
    // Otherwise committed entries would go with the log, as after a compaction in the middle of a rewind.
    invariant(
      meta.index >= s.commitIndex,
      'LOG_RANGE',
      'cannot reset the log to index %: the commit index is %',
      meta.index,
      s.commitIndex,
    );
    dropCreated(s, 0);
    for (const p of s.pendingPersists) p.lastIndex = 0;
    s.log.reset(meta.index, meta.term);
    s.configs.reset({ index: meta.configIndex, config: meta.config });
    s.unwrittenFirst = 0;
    s.resetTo = meta;
    s.durableIndex = meta.index;
  }
  if (meta.index > s.commitIndex) advanceCommit(s, meta.index);
  s.verifiedIndex = Math.max(s.verifiedIndex, meta.index);
  s.ackDue = true;
}
