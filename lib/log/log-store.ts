import type { SpaceNeeds } from '../bytes/paging/page-device.ts';
import type { NamedPageFile } from '../bytes/paging/page-record.ts';
import type { DiskSpace } from './disk/disk.ts';
import type { EntriesOffer, EntryRange, OfferedCopy } from '../../protocol/peer/peer-log-repair.ts';
import type { DamagedEnd } from '../core/recovery/log-ends.ts';
import type { Config, EntryId, HardState, Index, NodeId, SnapshotMeta, Term } from '../core/types.ts';

/**
 * The log as the driver sees it: one ordered queue of writes that reports how far it is durable, reads of older
 * entries, and snapshots. Production runs it in a thread (`ThreadLogStore`), the simulator in place over a simulated
 * disk; both run the same code beneath.
 */
export interface LogStore {
  /** What recovery found on disk, or what `rebuild` has made of it. */
  readonly recovery: Recovery;

  /**
   * Queues one write. Writes become durable in order. The record buffers must stay unchanged until `onDurable`
   * has been called with this ticket.
   */
  append(write: LogWrite): void;

  /**
   * Reports to `onDurable`, from within this call, writes that are already durable but would otherwise be reported a
   * little later. For callers that are about to act anyway.
   */
  poll(): void;

  /**
   * Whether the log calls `onDurable` automatically, as it does at first. Otherwise the caller learns what is
   * durable from its next `poll`, or when an ack could not be sent without the node: each call that wakes a
   * sleeping thread costs more than a hundred commands.
   */
  announce(wanted: boolean): void;

  /**
   * Reads entries from `from` up to at most `to` and about `maxBytes` (always at least one), in wire format
   * (protocol/peers.md, 17.5), with verified checksums. Rejects with `LOG_DAMAGED` if they cannot be read whole.
   *
   * `into`: memory that the caller no longer needs and that threads share. The entries are read into it if they fit,
   * because touching fresh memory can cost several times as much as the read itself.
   */
  read(from: Index, to: Index, maxBytes: number, into?: Uint8Array | null): Promise<LogSlice>;

  /** Set by the node: returns a good copy of an entry that `read` cannot read; null if there is none. */
  fetchEntry?: (index: Index) => Promise<LogSlice | null>;

  /** Entries up to `through` are covered by a durable snapshot: segments that hold nothing else may be removed. */
  compact(through: Index): void;

  /**
   * With `begins`, the log continues in a new file, and no earlier one is used again. Resolves to the entry through which
   * it must be compacted for those to be gone; null if they are. Rejects with `DISK_FULL` or `LOG_DAMAGED`.
   */
  vacuum(begins: boolean): Promise<Index | null>;

  /** Reports to `onSpace` soon. From now on, the log prepares no files in `neededBytes` beyond its low mark. */
  checkSpace(neededBytes: number): void;

  /**
   * Records why the node is in quarantine, or (null) that it is whole again. The record is durable when the promise
   * resolves, and the next start finds it as `recovery.doubt`.
   */
  setQuarantine(reason: string | null): Promise<void>;

  /**
   * Looks for the files that the next start needs, and for some of the page files unless `allPages` is set. If the current
   * segment is gone, the log continues in a new one. `committedIndex` is recorded in the `AgeMark` and the vote file.
   */
  checkFiles(committedIndex: Index, allPages: boolean): Promise<CheckedFiles>;

  /**
   * Returns what the files have of these entries, for the repair of a log. It also works while this one is damaged. The answer
   * includes all writes that were appended before the call: other nodes rely on that (`endToReport`).
   */
  offer(range: EntryRange): Promise<EntriesOffer>;

  /** Adds to what is left of a damaged log. Once that is complete, it becomes the log, which takes writes again. */
  rebuild(help: LogHelp): Promise<RebuildProgress>;

  readonly snapshots: PagedSnapshotStore;

  /** Size of what this log keeps in the directory. */
  readonly stats: LogStats;

  /** Waits for queued writes, syncs and releases everything. Idempotent. */
  close(): Promise<void>;
}

/** Sizes and intervals of the log. The defaults suit production; tests use tiny ones. */
export interface LogSizes {
  /** Capacity of the first segments; it doubles with each segment that fills up. */
  readonly minSegmentBytes: number;
  readonly maxSegmentBytes: number;
  /** Zeros are written ahead of the log in pieces of this size. */
  readonly fillBytes: number;
  /** Waiting writes are combined into one block up to this size. */
  readonly maxGroupBytes: number;
  /** The most files that are kept ready for future segments. */
  readonly spareSegments: number;
  /**
   * How much space is prepared ahead of the log while it is idle, so that it only overwrites allocated blocks under
   * load. 0: a few pieces of zeros, and a file for the next segment once the current one is half full.
   */
  readonly aheadBytes: number;
  /** While the log is idle, it reads and checks 256 KiB of the data at rest at this interval; 0: never. */
  readonly scrubIntervalMs: number;
  /** Size of a reserve file that is released when the disk is full. */
  readonly reserveBytes: number;
  /** With less free space than this, the log prepares nothing ahead; 0: a tenth of the disk, at most 256 MiB. */
  readonly lowSpaceBytes: number;
  /** How often the free space on the disk is checked; more often while the log grows fast. 0: never. */
  readonly spaceIntervalMs: number;
}

export const defaultLogSizes: LogSizes = {
  minSegmentBytes: 4 << 20,
  maxSegmentBytes: 64 << 20,
  fillBytes: 256 << 10,
  maxGroupBytes: 16 << 20,
  spareSegments: 8,
  aheadBytes: 0,
  scrubIntervalMs: 250,
  reserveBytes: 8 << 20,
  lowSpaceBytes: 0,
  spaceIntervalMs: 1000,
};

/** Callbacks of a `LogStore`. They run in a turn of their own, never inside a call into the store except `poll`. */
export interface LogEvents {
  /**
   * Every write up to and including `ticket` is durable, and has been for `forMs` milliseconds (0: not known). `acked`
   * is the ticket of the last write whose `ack` has been sent; 0: none has.
   */
  onDurable(ticket: number, forMs: number, acked: number): void;
  /**
   * A write or fsync failed: nothing after this is durable, and the node must stop. A retry would prove nothing: the
   * kernel may have dropped the data it could not write, and then the next fsync reports success.
   */
  onFailure(error: Error): void;
  /**
   * Data at rest no longer verifies or cannot be read. The state in memory is whole, so a new snapshot makes the
   * damaged data superfluous.
   */
  onDamage?(damage: LogDamage): void;
  /**
   * The snapshots are known and can be read although the log itself is still being recovered. Only a store opened in a
   * thread calls this: the newest snapshot can be read in the time that reading the log takes.
   */
  onSnapshots?(snapshots: PagedSnapshotStore): void;
  /** Free space on the disk: reported now and then, and at once when a write found none. */
  onSpace?(space: DiskSpace): void;
  /** The file system cannot make names durable. Called once. */
  onUnsynced?(where: UnsyncedNames): void;
}

/** A directory in which a power cut may lose the newest files although their content was synced. */
export interface UnsyncedNames {
  readonly directory: string;
  /** The system's error message. */
  readonly reason: string;
}

export interface LogWrite {
  readonly ticket: number;
  /** Written before the entries of the same write: a term is durable no later than any entry accepted under it. */
  readonly hardState: HardState | null;
  /** If set, the log is emptied first and restarts after this snapshot, which is already durable. */
  readonly resetTo: { readonly index: Index; readonly term: Term } | null;
  /** Index of the first record; 0: no records. If it is in the log already, the tail from there on is replaced. */
  readonly first: Index;
  readonly last: Index;
  /** Records `first … last` in wire format, back to back. Backed by a SharedArrayBuffer if the writer can do that. */
  readonly records: readonly Uint8Array[];
  /** The ack to send once the write is durable. Absent or null: the node itself reports the write. */
  readonly ack?: DurableAck | null;
}

/** The ack that tells the leader, as soon as a write is durable, that entries up to `match` are. */
export interface DurableAck {
  readonly term: Term;
  readonly match: Index;
  /**
   * Null: only the node can reach the leader, so the node is notified of the write even if it has turned notifications
   * off.
   */
  readonly channel: AckChannel | null;
}

/** A connection to the leader that the log may use directly while the node does not use it. */
export interface AckChannel {
  /** Returns false if the frame was not sent, so that the node has to send it. */
  send(frame: Uint8Array): boolean;
  /** Absent: only the thread that owns the connection can send on it, so a log on another thread cannot use it. */
  readonly shared?: DirectAckTarget;
}

/** Everything another thread needs to send on a connection (direct-ack-socket.ts). */
export interface DirectAckTarget {
  /** A view of a `SharedArrayBuffer`. The type does not say so, because it is published and that needs TypeScript 5.7. */
  readonly memory: Int32Array;
  readonly fd: number;
}

export interface LogSlice {
  readonly first: Index;
  readonly last: Index;
  /** The records, back to back. The caller owns the memory. */
  readonly bytes: Uint8Array;
}

export interface LogHelp {
  readonly from?: NodeId;
  readonly copies?: readonly OfferedCopy[];
  /** The furthest end of the logs of all members. It is needed only if the end of this one is not known exactly. */
  readonly end?: EntryId | undefined;
  /** From this entry on, no other node can help, so what is only likely to be right counts, too. */
  readonly lastResortFrom?: Index;
}

export interface GuessedEntry {
  readonly index: Index;
  readonly size: number;
  /** A bit was corrected that no other copy confirms, or no block proves that it is an entry. */
  readonly doubt: 'bit' | 'unproven';
}

export interface RebuildProgress {
  /** The entries that are needed next; null if none are, or the end of the log is needed first. */
  readonly wanted: EntryRange | null;
  /** The log once it is whole; null until then. */
  readonly recovery: Recovery | null;
  /** Its entries that are only likely to be right. */
  readonly guessed: readonly GuessedEntry[];
  /** How many of its other entries were lost or damaged, and their size. */
  readonly entries: number;
  readonly bytes: number;
  /** Why no copies can help; null if they may. */
  readonly refusal: string | null;
}

/** The entry with which a damaged log ended. */
export interface LogEnding extends DamagedEnd {
  /** All members and former members that what is left of the log names. */
  readonly members: readonly NodeId[];
  readonly retired: readonly NodeId[];
}

export interface Recovery {
  /**
   * Null: everything on disk is whole (a torn tail has been cut off). Otherwise the damaged file and position. The log
   * then accepts only terms, votes and a reset, which drops what is left of it.
   */
  readonly damage: LogDamage | null;
  /** Damage in a part of the log that the snapshot covers. That part is removed, and the log is whole without it. */
  readonly covered: LogDamage | null;
  /** Files that were damaged, and have been repaired from their parity. */
  readonly repaired?: readonly string[];
  /** Set if the log is damaged and `rebuild` may repair it. */
  readonly ending?: LogEnding;
  /** Damage in the log that has been repaired without other nodes. */
  readonly corrections?: readonly LogDamage[];
  /** The log is whole, but may once have been longer: its recorded length is greater, or the record is lost. */
  readonly doubt: LogDamage | null;
  /** Set if the only reason for `doubt` is that the vote file was lost. */
  readonly lacksOnlyVotes?: boolean;
  /** The same for the file `peers`. */
  readonly lacksOnlyPeers?: boolean;
  /** @internal Set if the disk has failed to read a segment or snapshot, so the `damage` may be transient. */
  readonly isUnread?: boolean;
  /**
   * Whether `hardState` is at least what the node last acted on. If the log is damaged and this is false, the node must
   * not start.
   */
  readonly hardStateKnown: boolean;
  readonly hardState: HardState;
  /** The newest whole snapshot, or null. */
  readonly snapshot: SnapshotMeta | null;
  /** The log starts after this entry: index and term of the entry before the first one kept. */
  readonly prevIndex: Index;
  readonly prevTerm: Term;
  readonly lastIndex: Index;
  /** Runs of equal term, ascending, covering `prevIndex + 1 … lastIndex`. */
  readonly termRuns: readonly { readonly first: Index; readonly term: Term }[];
  /** Record sizes in bytes of the entries `prevIndex + 1 … lastIndex`. */
  readonly sizes: readonly number[] | Uint32Array;
  /** @internal The checksums of their headers; 0 for one that is not known. */
  readonly checksums?: Uint32Array;
  /** Config entries in the kept log, ascending. */
  readonly configs: readonly { readonly index: Index; readonly config: Config }[];
  /** Highest `timeMs` of any kept entry. */
  readonly lastTimeMs: number;
  /** @internal Page files that a snapshot may name which is unreadable or missing. They are kept until there is a new one. */
  readonly doubtfulPages?: readonly number[];
  /** @internal Set if the damage shows that the node once had a newer state, which may need the present page files. */
  readonly isOutdated?: boolean;
  /** Set if another file shows that the node has been in a later term than `hardState` has. */
  readonly reachedTerm?: number;
  /** An entry that is known to have been committed. The log may have lost it since. */
  readonly committed?: EntryId;
  /** @internal The page files up to this number are missing and no longer needed. They may come back, so no new file takes their names. */
  readonly lastMissingPage?: number;
  /** @internal */
  readonly shortPages?: ShortPages;
}

/** The page files of a snapshot that are missing, cut short or cannot be opened. */
export interface ShortPages {
  readonly numbers: readonly number[];
  /** Whether they are half of its files or more. */
  readonly areMost: boolean;
  readonly areAllMissing: boolean;
  readonly reason: string;
}

export interface LogDamage {
  readonly file: string;
  readonly offset: number;
  readonly reason: string;
  /** A snapshot that holds this entry makes the file superfluous. Absent: any new snapshot does, or none is needed. */
  readonly coveredBy?: Index;
}

/** What a check looks for, besides the log's own files. */
export interface NeededFiles {
  readonly committedIndex: Index;
  readonly snapshot: (EntryId & { readonly digest: string }) | null;
  readonly pages: readonly NamedPageFile[];
}

export interface CheckedFiles {
  /** The files that are missing, cut short or replaced. Each check reports them, for as long as they belong to the log. */
  readonly gone: readonly LogDamage[];
  /** Such files that have been written again. */
  readonly rewritten: readonly string[];
  readonly lacksParity: boolean;
}

/** Whether a start would miss a damaged file, because no snapshot covers it yet. */
export function isNeeded(
  { coveredBy = Infinity }: LogDamage,
  { snapshots }: Pick<LogStore, 'snapshots'>,
): boolean {
  return coveredBy > (snapshots.latest?.meta.index ?? 0);
}

export interface LogStats {
  readonly segments: number;
  readonly logBytes: number;
  readonly snapshotBytes: number;
  /** When the scrubber began its last complete round, in milliseconds since 1970; absent before that, or without a thread. */
  readonly verifiedMs?: number | undefined;
}

export type SegmentStats = Omit<LogStats, 'snapshotBytes' | 'verifiedMs'>;

export interface SnapshotStore {
  /** The newest durable snapshot. */
  readonly latest: StoredSnapshot | null;
  /** Starts writing a snapshot; it counts only after `commit()`. */
  create(meta: SnapshotMeta, incoming?: IncomingPages): Promise<SnapshotWriter>;
  /**
   * Opens a durable snapshot. It is kept until the returned reader is closed, even when newer ones arrive. The page files
   * in `damagedSlots` are read as they are.
   */
  open(snapshot: StoredSnapshot, damagedSlots?: readonly number[]): Promise<SnapshotReader>;
}

/** The page files that follow the content of another node's snapshot, with the numbers that they are to have here. */
export interface IncomingPages {
  readonly afterBytes: number;
  readonly pages: readonly NamedPageFile[];
  /** The files that are known to be damaged. They are kept as they come. */
  readonly damagedSlots?: readonly number[] | undefined;
}

/** The parity file of the newest snapshot. */
export interface SnapshotParity {
  /** Why it could not be written; null if it is there. */
  readonly parityFault: string | null;
  /** Called after each attempt to write it. */
  onParity: () => void;
  /** Makes another attempt. Never rejects. */
  addParity(): Promise<void>;
}

/** The additional snapshot operations that a node with page files needs. */
export interface PagedSnapshotStore extends SnapshotStore, SnapshotParity {
  /** Whether a snapshot that has been replaced is still on the disk, because it is being read. */
  readonly keepsOlder: boolean;
  /** How often a snapshot has begun to replace the newest one. */
  readonly commits: number;
  /** From now on, pins the page files of every snapshot that is being read or written, or that a start might choose. */
  pinWith(pin: (numbers: readonly number[]) => () => void): void;
  /** Pins page files until the next snapshot is complete. */
  pinUntilNext(numbers: readonly number[]): void;
  /**
   * Removes what an error of the disk has left behind: old and unfinished snapshots, and the page files before `firstPageFile`,
   * which nothing may use or pin. Rejects if one stays.
   */
  removeLeftovers(firstPageFile: number): Promise<void>;
  /** See `SyncPages`. */
  syncPages(file: NamedPageFile, from: number, needs: SpaceNeeds): Promise<void>;
}

export interface StoredSnapshot {
  readonly meta: SnapshotMeta;
  /** Size of the content in bytes. */
  readonly sizeBytes: number;
  /** Identifies the content: SHA-256 over the file's chunk headers, in hex. `sha256sum` prints another value. */
  readonly digest: string;
  /** The files to which the content refers. Absent if it holds all data itself. */
  readonly pages?: readonly NamedPageFile[];
  /** Why its parity could not be written when it was committed or recovered. */
  readonly parityFault?: string;
}

export interface SnapshotWriter {
  /** Appends a chunk; resolves when the writer is ready for the next one (back-pressure). */
  write(chunk: Uint8Array): Promise<void>;
  /**
   * Syncs, verifies and renames the file, then syncs the directory: when this resolves, the snapshot is durable and
   * `latest`. If `expectedDigest` is given and the content has another digest, it rejects with `SNAPSHOT_DAMAGED`.
   * `pages` are the node's own page files that the content refers to, which must have been synced.
   */
  commit(expectedDigest?: string, pages?: readonly NamedPageFile[]): Promise<StoredSnapshot>;
  /** Discards what was written. */
  abort(): Promise<void>;
}

export interface SnapshotReader {
  readonly snapshot: StoredSnapshot;
  /**
   * Reads `maxBytes` from `offset` of the content, which is followed by the page files. It reads fewer only at the end of
   * a file. Checksums are verified. `into`: as for `LogStore.read`, with at least `maxBytes`.
   */
  read(offset: number, maxBytes: number, into?: SharedArrayBuffer): Promise<Uint8Array>;
  close(): Promise<void>;
}

/** How much of its data directory a starting node has read, in bytes. */
export interface RecoveryProgress {
  readonly doneBytes: number;
  readonly totalBytes: number;
}
