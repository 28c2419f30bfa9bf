import { awaitsDisk } from './commit.ts';
import type { ConfigAt } from './config-stack.ts';
import { hasLost } from './elections/election.ts';
import { isActive } from './quiescence.ts';
import type { Progress } from './progress.ts';
import { isSettled } from './replication.ts';
import type { CoreState } from './state.ts';
import type { Config, Index, NodeId, Role, SnapshotMeta, Term } from './types.ts';

/** The part of the core's state that the driver may read. */
export class CoreView {
  /** The whole state, for checkers in tests and the simulator. Do not change it. */
  readonly state: CoreState;

  constructor(state: CoreState) {
    this.state = state;
  }

  get role(): Role {
    return this.state.role;
  }
  get term(): Term {
    return this.state.term;
  }
  get vote(): NodeId {
    return this.state.vote;
  }
  /** The leader, as far as this node knows; 0 if it knows of none. */
  get leader(): NodeId {
    return this.state.leader;
  }
  get commitIndex(): Index {
    return this.state.commitIndex;
  }
  get durableIndex(): Index {
    return this.state.durableIndex;
  }
  get lastIndex(): Index {
    return this.state.log.lastIndex;
  }
  get prevIndex(): Index {
    return this.state.log.prevIndex;
  }
  get logBytes(): number {
    return this.state.log.totalBytes;
  }
  get config(): Config {
    return this.state.config;
  }
  get configIndex(): Index {
    return this.state.configs.currentIndex;
  }
  /** Whether the disk holds the current term and vote. */
  get hardStateDurable(): boolean {
    return this.state.hardStateDurable;
  }
  get installing(): boolean {
    return this.state.installing !== null;
  }
  get transferring(): boolean {
    return this.state.transfer !== null;
  }
  /** Whether this leader has asked another node to take over. That node may act on the request long afterwards. */
  get hasHandedOver(): boolean {
    return this.state.role === 'leader' && this.state.leaseVoid;
  }
  /** Whether the leader has said that it will be silent for longer than usual. */
  get quiescent(): boolean {
    return this.state.quiescenceMs > 0;
  }
  /** Index of the entry with which this leader has begun its term. */
  get termStartIndex(): Index {
    return this.state.termStartIndex;
  }
  /** Whether this leader has committed an entry of its own term: from then on its commit index is the cluster's. */
  get termCommitted(): boolean {
    return this.state.role === 'leader' && this.state.commitIndex >= this.state.termStartIndex;
  }
  /** Whether the core must learn that the writes in progress are durable (commit.ts). */
  get awaitsDisk(): boolean {
    return awaitsDisk(this.state);
  }
  progressOf(id: NodeId): Progress | undefined {
    return this.state.progress.get(id);
  }
  /** Whether the follower has sent something recently, or had no reason to. */
  isActive(progress: Progress, nowMs: number): boolean {
    return isActive(this.state, progress, nowMs);
  }
  termAt(index: Index): Term {
    return this.state.log.termAt(index);
  }
  /** Size of a kept entry's record in bytes. */
  sizeAt(index: Index): number {
    return this.state.log.sizeAt(index);
  }
  /** Returns the configuration that was in force at `index`. */
  configAt(index: Index): ConfigAt {
    return this.state.configs.at(index);
  }
  snapshotMetaAt(index: Index): SnapshotMeta {
    return this.state.snapshotMetaAt(index);
  }

  /**
   * Whether this node's log lacks something that this node once acknowledged. If so, the node does not vote, campaign
   * or serve.
   */
  get quarantined(): boolean {
    return hasLost(this.state);
  }

  /**
   * Whether this is a leader that has sent every entry to every member, has committed all of them, and has nothing else
   * to send. `drain` would do nothing.
   */
  get settled(): boolean {
    return isSettled(this.state);
  }
}
