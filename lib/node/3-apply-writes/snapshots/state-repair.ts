import { Lane, PeerKind } from '../../../../protocol/constants.ts';
import { decodeSnapshotWanted, encodeSnapshotWanted } from '../../../../protocol/peer/peer-effects.ts';
import type { Index, NodeId } from '../../../core/types.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { PeerFrames } from '../../0-base/hooks/hooks.ts';
import type { Snapshots } from './snapshots.ts';
import type { SnapshotTransfers } from './snapshot-transfers.ts';

export interface StateRepairDeps extends Pick<
  CommonDeps,
  'core' | 'holds' | 'log' | 'state' | 'options' | 'transport' | 'failed'
> {
  readonly snapshots: Pick<Snapshots, 'ask' | 'isRunning'>;
  readonly transfers: Pick<SnapshotTransfers, 'send'>;
}

/** A leader whose state is wrong stops if no other node has taken over after this many election timeouts. */
const HAND_OVER_TIMEOUTS = 10;

/**
 * Replaces the state of a node with the leader's: because a bad page cannot be repaired individually, or
 * because it differs from what clients were told. Its log is right, so it keeps storing entries and voting.
 */
export class StateRepair {
  readonly peerFrames: PeerFrames = {
    kinds: [PeerKind.snapshotWanted],
    handle: (from, _kind, ...frame) => {
      if (!this.#deps.holds.stopsSending('repair')) this.handleWanted(from, decodeSnapshotWanted(...frame));
    },
  };
  /** The state is wrong or incomplete until a snapshot of at least this index is installed; 0 if it is not. */
  wantedIndex: Index = 0;
  /** Whether the reason is a bad page. Then all else in the state is right. */
  isForPage = false;
  /**
   * Whether the snapshot only saves time. The node then refuses one with damage, for which it might give up
   * the last copy of some data.
   */
  isOptional = false;
  /** A learner that has got past this node's bad page; else 0. */
  source: NodeId = 0;
  readonly #deps: StateRepairDeps;
  #cancel: (() => void) | null = null;

  constructor(deps: StateRepairDeps) {
    this.#deps = deps;
  }

  /**
   * Asks whoever leads for a state of `index` or later, until `end`. If no other node takes the lead from this one, nobody
   * can help: it stops with `failure`.
   */
  begin(failure: Error, index: Index, beforeAsking: (leader: NodeId) => unknown): void {
    this.end();
    this.#keepAsking(failure, HAND_OVER_TIMEOUTS * this.#deps.options.electionTimeoutMs, index, beforeAsking);
  }

  /** Like `begin`, unless that has been called. The node stops only if it leads for `mayLeadMs`, and there is a `failure`. */
  beginForPage(failure: Error | null, mayLeadMs = 0, fromIndex: Index = 0): void {
    if (this.isOptional) this.end();
    if (this.wantedIndex > 0) return;
    this.#deps.options.logger.warn(
      {},
      "a damaged page cannot be repaired individually, so this node fetches the leader's data",
    );
    this.isForPage = true;
    this.#keepAsking(failure, mayLeadMs, fromIndex);
  }

  /** Asks for a snapshot that only saves time, unless one is wanted anyway. */
  beginOptional(): void {
    if (this.isForPage && !this.isOptional) this.end();
    if (this.wantedIndex > 0) return;
    this.#deps.options.logger.warn({}, "pages cannot be read, so this node asks for the leader's snapshot");
    this.isForPage = this.isOptional = true;
    this.#keepAsking(null, 0);
  }

  /** Whether the snapshot of `index` replaces the state, even if this node has applied that entry. */
  wants(index: Index): boolean {
    return this.wantedIndex > 0 && index >= this.wantedIndex;
  }

  /** Whether to take a snapshot from a node that does not lead. It must bring nothing that the log lacks. */
  takesFrom(peer: NodeId, index: Index): boolean {
    const { core, state } = this.#deps;
    return (
      peer === this.source &&
      index > state.appliedIndex &&
      index <= Math.min(core.commitIndex, core.durableIndex)
    );
  }

  end(): void {
    this.wantedIndex = this.source = 0;
    this.isForPage = this.isOptional = false;
    this.close();
  }

  close(): void {
    this.#cancel?.();
  }

  /** Called each time that a follower asks the leader, or a node its `source`. */
  handleWanted(peer: NodeId, index: Index): void {
    const { core, log, snapshots, transfers } = this.#deps;
    if (core.role !== 'leader' && (peer !== core.leader || core.state.isVoter)) return;
    // A peer that is behind the start of the log cannot report which pages it lacks, and would never be
    // offered a damaged snapshot.
    const hasState = core.progressOf(peer)?.state !== 'snapshot';
    if ((log.snapshots.latest?.meta.index ?? 0) >= index) transfers.send(peer, hasState);
    else if (!snapshots.isRunning) snapshots.ask('repair of a peer');
  }

  #keepAsking(
    failure: Error | null,
    mayLeadMs: number,
    fromIndex: Index = 0,
    beforeAsking?: (leader: NodeId) => unknown,
  ): void {
    const { core, failed, log, options, state, transport } = this.#deps;
    this.wantedIndex = Math.max(1, state.appliedIndex, fromIndex);
    let leadsSinceMs = Infinity;
    const ask = (): void => {
      const nowMs = options.runtime.now();
      leadsSinceMs = core.role === 'leader' ? Math.min(leadsSinceMs, nowMs) : Infinity;
      if (failure !== null && nowMs - leadsSinceMs >= mayLeadMs) {
        failed(failure);
        return;
      }
      this.#cancel = options.runtime.timer(options.heartbeatMs, ask);
      const source = core.role === 'leader' || core.leader === 0 ? this.source : core.leader;
      if (source === 0 || core.installing) return;
      // A snapshot that is older than this node's own would not count.
      const index = Math.max(this.wantedIndex, log.snapshots.latest?.meta.index ?? 0);
      beforeAsking?.(source);
      transport.send(source, Lane.data, [encodeSnapshotWanted(index)]);
      transport.flush();
    };
    ask();
  }
}
