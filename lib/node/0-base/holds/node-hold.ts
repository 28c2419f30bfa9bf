import type { Status } from '../../../../protocol/constants.ts';
import type { ErrorCode } from '../../../../protocol/errors.ts';
import type { Index, NodeId } from '../../../core/types.ts';

/** The error that a client gets for a request that the node has not executed. */
export interface RequestRefusal {
  readonly status: Status;
  readonly message: string;
  /** Defaults to the code that belongs to the status. */
  readonly code?: ErrorCode;
}

/** Returns why the command in `bytes[start, end)` must not enter the log, or null if it may. */
export type CommandCheck = (bytes: Uint8Array, start: number, end: number) => RequestRefusal | null;

/** Why a node wants to send a copy of its state. */
export type SendPurpose =
  /** A follower needs entries that are no longer in the log. */
  | 'catch-up'
  /** A peer has requested a snapshot to replace its own state. */
  | 'repair'
  /** A former leader wants to complete a transfer that it has started. */
  | 'completion'
  /** The continuous backup needs a new base. */
  | 'backup';

/** A snapshot with damaged pages that a peer offers. */
export interface DamagedOffer {
  readonly from: NodeId;
  readonly index: Index;
  readonly bytes: number;
  /** Whether this node has requested the snapshot, and has the log that leads up to it. */
  readonly isLogCurrent: boolean;
  /** The sender's file numbers. 0 stands for lost data that is in no file. */
  readonly damagedFiles: readonly number[];
}

/** These restrictions delay work without an error, so `explain` reports them as `ON_HOLD` if they last. */
interface Delays {
  /** Describes why the hold is in force, and what ends it. */
  readonly why: () => string;
  /** Returns the last entry that may be applied, or `Infinity`. */
  readonly applyLimit?: () => Index;
  /** Whether commands that the leader has accepted must wait before they enter the log. */
  readonly stopsProposals?: () => boolean;
  /** Whether reads that the node has accepted must wait. */
  readonly stopsReads?: () => boolean;
  /** Whether the node must not start or commit a snapshot of its own. `RepairConstraints` explains what a commit deletes. */
  readonly stopsSnapshots?: () => boolean;
}

interface Restrictions {
  /** Rejects new reads. */
  readonly readRefusal?: () => RequestRefusal | null;
  /** Rejects writes in every role, so that they are not forwarded either. */
  readonly writeRefusal?: () => RequestRefusal | null;
  /** Rejects writes while this node is the leader. */
  readonly proposalRefusal?: () => RequestRefusal | null;
  /** Returns a check while the leader must reject some commands. Retries of executed commands are exempt. */
  readonly commandCheck?: () => CommandCheck | null;

  /** Whether the node must report that it is not ready, and that it is unsuitable as a leader. */
  readonly isOutOfService?: () => boolean;
  /** Whether a leader must hand over to any voter that has a usable state. */
  readonly stopsLeading?: () => boolean;
  /** Returns the voters that would be better leaders. A leader stays if there are none. */
  readonly betterLeaders?: () => readonly NodeId[];
  /** Whether `peer` has reported that it cannot apply entries. */
  readonly isPeerBlocked?: (peer: NodeId) => boolean;

  readonly stopsSending?: (purpose: SendPurpose) => boolean;
  /** Whether the node must close without taking a snapshot. */
  readonly stopsLastSnapshot?: () => boolean;
  /** Whether the offered snapshot must not replace the state yet. The hold may start the work that lets a retry pass. */
  readonly stopsDamagedInstall?: (offer: DamagedOffer) => boolean;
  /** Returns the index after which compaction should keep the log while there is space, or `Infinity`. */
  readonly keepsLogAfter?: () => Index;

  /** Whether a new version of the machine must not be activated. */
  readonly stopsNewVersion?: () => boolean;
  /** Whether that activation must wait for `peer`. `isLate` is true once it has waited for an election timeout. */
  readonly newVersionAwaits?: (peer: NodeId, isLate: boolean) => boolean;
}

/**
 * One condition that restricts what a node may do. A hold implements only the methods that concern it. Most
 * of them are called in every turn or for every request, so they must be cheap.
 *
 * Two holds that wait for each other hang the node. Check a new hold against those in `HOLD_ORDER`.
 */
export type NodeHold = { readonly name: string } & Restrictions &
  (Delays | Partial<Record<keyof Delays, never>>);

export type HoldChecks = Required<Delays & Restrictions>;
