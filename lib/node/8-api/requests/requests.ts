import type { NodeId } from '../../../core/types.ts';
import type { PollOutcome } from '../../../transport/certificates/polled-files.ts';
import { having, required, type Rule } from '../../../util/check-options.ts';
import type { Finding } from '../../../util/finding.ts';
import type { Sink } from '../../0-base/loop/replies.ts';
import type { LeaderInfo } from '../../5-leadership/leader-watch.ts';
import type { Backup, BackupOptions } from '../../7-repair/files/backup.ts';
import type { Explanation } from '../status/explain.ts';
import type { NodeMetrics, NodeStatus } from '../status/status.ts';
import { type ChannelInternals, INTERNALS, type ServerInternals } from './internals.ts';

/**
 * The interface of a node for a client in its process. `RaftNode` implements it. The client also uses a member that is not
 * public, so a stand-in must forward all that it does not replace to a `RaftNode`, as a `Proxy` that binds the methods does.
 */
export interface LocalNode {
  readonly id: NodeId;
  readonly clusterId: string;
  readonly maxFrameBytes: number;
  /**
   * Takes a run of whole write frames, `bytes[start, end)`, which `RequestReader` has checked and delimited. The bytes
   * are copied before the call returns. Each frame is answered with one response frame through `sink`: in order within
   * one run, in any order among different runs.
   */
  submit(bytes: Uint8Array, start: number, end: number, sink: Sink): void;
  /**
   * Takes one whole frame that is not a write: a query, ping, status or admin request. It is copied and answered as
   * above.
   */
  query(bytes: Uint8Array, start: number, end: number, sink: Sink): void;
  /** Called when the sink is gone: its outstanding answers are dropped. What was submitted may still be applied. */
  detach(sink: Sink): void;
  /** Whether too much is in flight: read no more requests until `onRoom` calls. */
  readonly saturated: boolean;
  /**
   * Calls `callback` once, when there is capacity again (at once if there is). An error that it throws later is
   * reported as uncaught. Returns a function that ends the wait.
   */
  onRoom(callback: () => void): () => void;
  /** Calls `listener` whenever the leader changes (also with null). Returns a function that removes it. */
  onLeader(listener: (leader: LeaderInfo | null) => void): () => void;
  /**
   * The leader, as far as this node knows; null if there is none. For a moment, an old leader may still believe that it
   * leads.
   */
  readonly leader: LeaderInfo | null;
  /** Resolves when no more requests are taken, for whatever reason. */
  readonly closed: Promise<void>;
  /** Why the node stopped without being closed; null if it has not. */
  readonly failure: Error | null;
  /** @internal */
  readonly [INTERNALS]: ChannelInternals;
}

/** The interface of a node for its server. What `LocalNode` says about stand-ins applies here, too. */
export interface Requests extends LocalNode {
  /** See `StateMachine.keeps`. */
  readonly keeps: readonly string[];
  /** Returns the current state of this node. */
  status(): NodeStatus;
  /** See `RaftNode.metrics`. */
  metrics(): NodeMetrics;
  /** See `RaftNode.isCaughtUp`. */
  isCaughtUp(): Promise<boolean>;
  /** See `RaftNode.backup`. */
  backup(options: BackupOptions): Promise<Backup>;
  /** See `RaftNode.explain`. */
  explain(): Explanation;
  /** See `RaftNode.addFindings`. */
  addFindings(source: () => readonly Finding[]): () => void;
  /** See `RaftNode.reloadCertificates`. */
  reloadCertificates(): Promise<PollOutcome | null>;
  /** @internal */
  readonly [INTERNALS]: ServerInternals;
}

const NODE = having('a node', 'submit', 'query', 'detach', 'onRoom', 'onLeader');

function isWhole(node: LocalNode): boolean {
  try {
    // A method that is called on the proxy itself finds no private field. Later, that error would end the process.
    node.onLeader(() => undefined)();
    const { [INTERNALS]: internals, leader } = node as Partial<LocalNode>;
    return internals !== undefined && leader !== undefined;
  } catch {
    return false;
  }
}

/** @internal The rule for an option that is a node. A stand-in with only the public members would skip checks, such as quotas. */
export const WHOLE_NODE: Rule = required({
  form: 'a RaftNode, or a Proxy that forwards to it all members that it does not replace, with its methods bound to it',
  fits: (value) => NODE.fits(value) && isWhole(value as LocalNode),
});
