/** Everything that can happen to a node in one step. Inputs are plain data, so that they can be compared and replayed. */
import type { ConfigTarget } from '../../../lib/core/membership.ts';
import type { EndReport } from '../../../lib/core/recovery/log-ends.ts';
import type { Index, Message, NodeId, Term } from '../../../lib/core/types.ts';
import type { Entry } from './entry.ts';

/** What a restart can find. Each loss also drops the writes that were not durable. */
export type LossKind =
  /** The log is damaged, and the node knows its last entry. */
  | 'knownEnd'
  /** The same after a power cut: the last entry is there, but no record says that it is the last. */
  | 'seenEnd'
  /** The log is damaged, and may have lost its tail. */
  | 'unknownEnd'
  /** Nothing of the log can be used. */
  | 'wholeLog'
  /** The vote is forgotten, and the log may have lost its tail. */
  | 'voteFile'
  /** The log and the vote file are older copies, and another file shows the term that the node has reached. */
  | 'olderFiles'
  /** The same, but no file shows that term. */
  | 'forgottenTerm'
  /** The log has lost its tail, and the node does not notice. */
  | 'noTrace';

export interface Receive {
  readonly kind: 'receive';
  readonly from: NodeId;
  readonly to: NodeId;
  readonly message: Message | { readonly kind: 'snapshot'; readonly term: Term; readonly isShortcut?: true };
  /** The last entry of an append or a snapshot. */
  readonly last: Entry | null;
  /** The newest amendment that the leader had when it sent its commit index. Only the checks see it. */
  readonly amendment: Entry | null;
}

export type Input =
  | Receive
  /** `campaign` skips the pre-vote. `wait` lets all timers expire without running them, and `timeout` runs them. */
  | { readonly kind: 'campaign' | 'wait' | 'timeout' | 'write' | 'read' | 'snapshot' | 'crash' }
  /** The disk completes a piece of work. */
  | { readonly kind: 'sync' | 'install' | 'mark' | 'unmark' | 'rebuild' }
  | { readonly kind: 'beginRebuild' | 'abandonRepair' }
  | { readonly kind: 'heartbeat' | 'disconnect'; readonly peer: NodeId }
  /** The node sends its snapshot to a peer, which installs it even if it has committed those entries. */
  | { readonly kind: 'shortcut'; readonly peer: NodeId }
  | { readonly kind: 'change'; readonly target: ConfigTarget }
  | { readonly kind: 'amend' | 'rewind'; readonly index: Index }
  | { readonly kind: 'lose'; readonly loss: LossKind; readonly entries: number }
  | { readonly kind: 'report'; readonly from: NodeId; readonly report: EndReport; readonly log: Entry }
  | { readonly kind: 'adopt'; readonly from: NodeId; readonly prevIndex: Index; readonly last: Entry };
