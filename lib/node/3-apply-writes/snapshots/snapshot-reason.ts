/** Reasons to replace what is on disk. No entry that such a snapshot covers is kept, unless only pages are damaged. */
export type RenewalReason =
  /** A file of the log, of a snapshot or of pages does not verify. */
  | 'damage'
  /** Crashes have left the log in far too many files. */
  | 'scattered log'
  /** A node that joins later would run the old version's entries with code that has forgotten it. */
  | 'new machine version';

/** Reasons for which another component, or the program, asks for a snapshot. */
export type RequestReason =
  /** `node.snapshot()`. */
  | 'requested'
  /** The size of a machine that keeps its state in the heap is known only from a snapshot. */
  | 'measuring memory'
  /** A peer whose state is damaged or differs needs a newer snapshot than this node has. */
  | 'repair of a peer'
  /** The newest snapshot may have deleted data, even if it is of the last entry. */
  | 'vacuum'
  /** The disk has the space of removed data back only after the next snapshot. */
  | 'disk nearly full';

/** Why a snapshot is taken. The node logs it. */
export type SnapshotReason =
  | RenewalReason
  | RequestReason
  /** The data exceeds the cache, and the next start would take long, although the log may be short. */
  | 'slow start'
  /** Without a snapshot to go back to, a command that meets a bad page would stop the node. */
  | 'first page files'
  /** The log has grown by `snapshotLogBytes`. */
  | 'long log'
  /** Replaying the log would take longer than `snapshotReplayMs`. */
  | 'long replay'
  /** Only the last snapshot still needs many of the page files. */
  | 'unused page files'
  /** Other members take one at this entry, or have a newer one. See `SnapshotRounds`. */
  | 'with other nodes'
  /** The node has been closed, and its next start should have nothing to replay. */
  | 'shutdown';

/** What the decision depends on. Indexes are those of log entries. */
export interface SnapshotFacts {
  /** The entry at which a snapshot would be taken now. */
  readonly index: number;
  /** The entry of the newest snapshot on disk; 0 if there is none. */
  readonly storedIndex: number;
  /** The entry of the last snapshot that was begun. If it has failed, it must not be repeated in every turn. */
  readonly triedIndex: number;
  readonly hasFailed: boolean;
  /** `through` is the last entry of the data to replace. An older snapshot cannot replace it. */
  readonly renewal: { readonly reason: RenewalReason; readonly through: number } | null;
  readonly request: RequestReason | null;
  /** Whether commands read page files, and there is no snapshot yet. */
  readonly lacksBase?: boolean;
  /** See `SnapshotSchedule.isReplayLong`. False while a snapshot should only be taken out of necessity. */
  readonly isReplayLong?: boolean;
  /** See `SnapshotRounds.isDue`. */
  readonly isDueForPeers?: boolean;
  /** See `SnapshotSchedule`. */
  readonly costs: {
    readonly isStartSlow: boolean;
    readonly isGrown: boolean;
    readonly freedBytes: number;
    readonly freesMuch: boolean;
    readonly isWasteful?: boolean;
  };
}

/** Returns the most urgent reason to take a snapshot now; null if there is none. */
export function snapshotReason(facts: SnapshotFacts): SnapshotReason | null {
  const { index, storedIndex, renewal, request, costs } = facts;
  if (renewal !== null && index > 0 && index >= renewal.through) return renewal.reason;
  if (request === 'vacuum' && index > 0 && index >= storedIndex) return request;
  if (costs.isWasteful === true && request !== 'repair of a peer') return null;
  if (request !== null && (index > storedIndex || freesPages(facts))) return request;
  if (facts.lacksBase === true && index > 0) return 'first page files';
  if (hasNewEntries(facts) && costs.isStartSlow) return 'slow start';
  if (hasNewEntries(facts) && costs.isGrown) return 'long log';
  if (!facts.hasFailed && freesPages(facts) && costs.freesMuch) return 'unused page files';
  if (hasNewEntries(facts) && facts.isReplayLong === true) return 'long replay';
  if (facts.isDueForPeers === true && index > storedIndex) return 'with other nodes';
  return null;
}

/** Whether a snapshot would have entries with which none is stored or has been tried. */
export function hasNewEntries({ index, storedIndex, triedIndex }: SnapshotFacts): boolean {
  return index > triedIndex && index > storedIndex;
}

/** Whether a snapshot would replace the newest one, and free page files. It may be of the same entry. */
export function freesPages({ index, storedIndex, costs }: SnapshotFacts): boolean {
  return index >= storedIndex && costs.freedBytes > 0;
}
