import type { Config, EntryKind, HardState, Index, Message, NodeId, SnapshotMeta, Term } from './types.ts';

export interface Outgoing {
  readonly to: NodeId;
  readonly message: Message;
}

/**
 * An entry that the core appended itself. The driver lays out its record before anything else of the same
 * drain.
 */
export interface CreatedEntry {
  readonly index: Index;
  readonly term: Term;
  readonly kind: EntryKind;
  readonly config: Config | null;
}

/**
 * The ack to send to the leader once a write is durable. The log may send it without asking the core. The ack stays
 * true whatever arrives meanwhile, because anything that would change it is written after this write.
 */
export interface AckOffer {
  readonly to: NodeId;
  readonly term: Term;
  readonly match: Index;
}

/** One write for the log. `durable(ticket)` reports that it is on disk. */
export interface Persist {
  readonly ticket: number;
  readonly hardState: HardState | null;
  readonly resetTo: SnapshotMeta | null;
  /**
   * Entries to write, `first … last`; `first` is 0 if there are none. If `first` is not above an earlier last index,
   * the entries replace the tail.
   */
  readonly first: Index;
  readonly last: Index;
  /** Null if the core decides, once the write is durable, whether to send an ack and which. */
  readonly ack: AckOffer | null;
}

export interface ConfirmedRead {
  readonly token: number;
  /** Serve the read once this index is applied. */
  readonly index: Index;
}

/** The work that the driver must do now. The object is reused: it is valid until the next `drain`. */
export interface Effects {
  /** Entries that have no record yet. */
  created: readonly CreatedEntry[];
  /** Messages that may leave now. None of them depends on anything that is not durable. */
  messages: readonly Outgoing[];
  persist: Persist | null;
  /** Reads whose index is known. */
  reads: readonly ConfirmedRead[];
  /** Reads to ask again or to fail, because the leader changed or none is known. */
  failedReads: readonly number[];
  /** Peers that need a snapshot: their next entry is compacted away. */
  snapshots: readonly NodeId[];
  /** When to call `tick` next at the latest, on the clock given to the core. */
  nextDeadlineMs: number;
}
