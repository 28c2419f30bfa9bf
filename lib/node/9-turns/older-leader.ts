import { CordwoodError } from '../../../protocol/errors.ts';
import { recordChecksum, recordTerm } from '../../../protocol/record.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import {
  type Append,
  type EntryId,
  EntryKind,
  type Index,
  type NodeId,
  type Term,
} from '../../core/types.ts';
import type { Recovery } from '../../log/log-store.ts';
import type { EntryCache } from '../2-batch-writes/entry-cache.ts';

/**
 * Returns why this node must stop instead of following the sender of `append`; null if it may follow.
 *
 * Every leader has all committed entries, unless the directories of a majority were replaced by older copies. Then this node
 * may have the only copy of acknowledged writes, and following would overwrite them. `recorded` is an entry that was committed
 * before this start.
 */
export function refusalOfLeader(
  core: Pick<RaftCore, 'commitIndex' | 'term' | 'termAt'>,
  recorded: EntryId | undefined,
  leader: NodeId,
  { commit, entries, last, prevIndex, prevTerm, term }: Append,
  ownId: NodeId,
): CordwoodError | null {
  if (term < core.term) return null;
  const isKept =
    recorded !== undefined &&
    (recorded.index <= core.commitIndex || core.termAt(recorded.index) === recorded.term);
  // Older copies may reach the same term once more, and then their entries look like ours. But a leader's commit index only grows.
  // One that differs from `last` proves nothing: it may be held back for an amendment that this node has yet to get.
  if (isKept && recorded.term === term && commit === last && commit < recorded.index)
    return twoHistories(ownId, leader, recorded.index);
  const committed = Math.max(isKept ? recorded.index : 0, core.commitIndex);
  // Logs that agree at one index agree before it.
  const index = Math.min(last, committed);
  if (index < prevIndex) return null;
  const theirs = index === prevIndex ? prevTerm : entries[index - prevIndex - 1]!.term;
  const own = core.termAt(index);
  // For a compacted entry, the only known fact is that later entries have no lower term.
  if (own < 0 ? theirs <= core.termAt(committed) : theirs === own) return null;
  return twoHistories(ownId, leader, index);
}

export interface OwnRecords {
  readonly id: NodeId;
  readonly core: Pick<RaftCore, 'lastIndex' | 'termAt'>;
  readonly cache: Pick<EntryCache, 'get'>;
  readonly log: { readonly recovery: Pick<Recovery, 'checksums' | 'prevIndex' | 'termRuns'> };
}

/**
 * Like `refusalOfLeader`, for the records of an append, which begin at `bytes[at]`. A leader writes each index once, so if one
 * has our index and term but another checksum, that term was led twice. This still tells when the older copies have committed more.
 */
export function refusalOfRecords(
  own: OwnRecords,
  leader: NodeId,
  { entries, last, prevIndex }: Append,
  bytes: Uint8Array,
  at: number,
): CordwoodError | null {
  const end = Math.min(last, own.core.lastIndex);
  for (let index = prevIndex + 1; index <= end; index++) {
    const { kind, sizeBytes, term } = entries[index - prevIndex - 1]!;
    // Compare only batches: each founding node writes the first configuration itself, so its checksums
    // differ.
    const checksum =
      kind === EntryKind.batch && term === own.core.termAt(index) ? checksumOf(own, index, term) : 0;
    if (checksum !== 0 && checksum !== recordChecksum(bytes, at)) return twoHistories(own.id, leader, index);
    at += sizeBytes;
  }
  return null;
}

/** Returns 0 if the record was written since the start, and has left the cache. */
function checksumOf({ cache, log }: OwnRecords, index: Index, term: Term): number {
  const cached = cache.get(index);
  if (cached !== undefined && recordTerm(cached.slab.bytes, cached.offset) === term)
    return recordChecksum(cached.slab.bytes, cached.offset);
  const { checksums, prevIndex, termRuns } = log.recovery;
  const isRecovered = termRuns.findLast(({ first }) => first <= index)?.term === term;
  return isRecovered ? (checksums?.[index - prevIndex - 1] ?? 0) : 0;
}

/**
 * Returns the error for two diverged histories. The older copies commit entries of their own, so a node on
 * either side may get this error, and cannot tell which side it is on.
 */
function twoHistories(id: NodeId, leader: NodeId, index: Index): CordwoodError {
  return new CordwoodError(
    'LOG_DAMAGED',
    `node ${leader} is the leader but lacks entry ${index}, which was committed: some data directories ` +
      'were replaced by older copies, so there are two histories. Nothing was deleted. If the newest ' +
      'directories still exist, stop all nodes and put them back. Otherwise there are two ways forward. ' +
      '(1) Keep the other nodes serving, which loses the acknowledged writes that only this node has: ' +
      'move its directory aside, start it with --id auto and an empty directory, and run `cordwood member ' +
      `replace ${id}\`; replicas with autopilot need only the empty directory. (2) Keep the history of ` +
      'this node, which loses everything that the other nodes have written since they were started: stop ' +
      'all nodes, and run `cordwood recover` with only this directory. `cordwood inspect` shows where ' +
      'the log in each directory ends (docs/recovery.md, “Volume snapshots”)',
  );
}
