import type { Index, NodeId } from '../../../core/types.ts';

/**
 * What page repair demands of snapshots, compaction, space reclamation and the vacuum, which find it as `holds.repair`. A
 * mistake here can destroy the last copy of some data. In return, they call the hooks `snapshotTaken` and `snapshotInstalled`.
 *
 * **When a snapshot may delete a page file.** A paged state keeps its data in append-only page files, and a snapshot only lists
 * the files that it needs. `PageFiles` (lib/bytes/paging/page-files.ts) deletes a file as soon as both of these are true:
 *
 * - Neither the current state nor an open view of it, such as a backup, uses any of its records. A damaged record is in use
 *   until it is repaired, overwritten or discarded. `Evacuation` moves the intact records out of a damaged file.
 * - No snapshot *pins* it. A snapshot pins its files while it is being written or read, while it is the newest committed
 *   one, and while a restart might still choose it, for example after a commit with an unknown outcome.
 *
 * A node that closes without a failure discards its state, and therefore deletes every file that is not pinned.
 *
 * The files that a restart needs are therefore deleted in one way only: the commit of a snapshot unpins those of the previous
 * one. That commit also makes it impossible to *rewind* to the previous snapshot, that is, to reload it and replay the log.
 * Repair rewinds to rebuild pages, and to reach a state that a peer needs. A running node commits snapshots in four cases:
 *
 * 1. Its own snapshot (`Snapshots.maybeTake`) starts only if its entries are durable in the log, and no hold `stopsSnapshots`.
 *    Repair's hold does so while `PageRepair.forbidsSnapshots`, which lists the reasons, and is checked again between chunks.
 *    Only a snapshot that refers to page files checks all holds again before it commits.
 * 2. Its snapshot at shutdown (`Snapshots.takeLast`) starts only if no hold `stopsLastSnapshot`, and `forbidsSnapshots` is false.
 * 3. Another node's snapshot (`SnapshotReceiver`) commits even during a repair, because it replaces the damaged state. If it has
 *    damage itself, the sender obeys `delaysTransferTo` and `filesToSendDamaged`, and the receiver checks `stopsDamagedInstall`
 *    when the transfer begins, not at the commit. If the old state may have data that the snapshot lacks, `LastCopy` first saves
 *    that state, unless an operator has waived this, or it has already saved `MAX_SAVES` states for the same request.
 * 4. Repair commits the draft that it wrote before a rewind (`KeptState`), if replaying the log cannot reach that state again.
 */
export interface RepairConstraints {
  /**
   * While true, the node starts no snapshot and abandons one that it is writing. The snapshot would make a damaged page
   * permanent that the log or a peer can still restore, or would prevent a rewind that this node or a peer needs.
   */
  readonly forbidsSnapshots: boolean;
  /**
   * An entry in which the members have refused a command for lost data, until a snapshot covers it; otherwise `Infinity`. No later
   * entry is applied before that, so a snapshot that is due must be taken at this entry, and must not wait for a later one.
   */
  readonly unsavedIndex: Index;
  /** The last entry that repair lets the node apply, or `Infinity`. At that entry, a snapshot must not wait for a later one. */
  readonly applyLimit: Index;
  /**
   * True while some member may have a good copy of a damaged page. Compaction must keep the entries that the members lack, as
   * far as space allows. Otherwise that member could catch up only from a snapshot, which would overwrite its copy.
   */
  readonly awaitsCopy: boolean;
  /**
   * True if a repair, here or on a peer, cannot continue until this node has applied more entries. While `forbidsSnapshots` is
   * true as well, entries must not wait for a snapshot to free disk space, because that would be a deadlock.
   */
  readonly awaitsEntries: boolean;
  /** True while the state is partly changed, or older than what clients have seen. Its pages must not be repacked. */
  readonly isOutOfService: boolean;
  /** True if no page is damaged and no repair is running. Only then may a vacuum start, because it deletes every old copy. */
  readonly isIdle: boolean;
  /**
   * True if the state has lost values that belong to no page file. A peer may still have them, so a snapshot of this state must
   * be sent marked as damaged, and must neither be offered nor accepted merely to save the time of a replay.
   */
  readonly hasGaps: boolean;
  /** The entry to which `rewindForSpace` returns; `Infinity` if there is no snapshot from which the log can be replayed. */
  readonly rewindIndex: Index;

  /** Whether a snapshot for a lagging `peer` must wait, because it may have the last copy of a page. Also asks it for that copy. */
  delaysTransferTo(peer: NodeId): boolean;
  /**
   * Returns the numbers of the page files that may be sent to `peer` in spite of their damage. Damage in any other file must fail
   * the transfer. `hasState`: the peer is not lagging, and has asked to replace its state.
   */
  filesToSendDamaged(peer: NodeId, hasState: boolean): number[];
  /** Rewinds without keeping the current state, which frees its page files. Must not be called while `forbidsSnapshots`. */
  rewindForSpace(): void;
}
