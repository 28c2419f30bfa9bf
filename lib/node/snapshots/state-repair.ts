import { Lane, Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { encodeSnapshotWanted } from '../../../protocol/peer/peer-effects.ts';
import type { LostPage } from '../../bytes/paging/pager.ts';
import { isVoter } from '../../core/quorum.ts';
import type { Index, NodeId } from '../../core/types.ts';
import { PAGE_DIRECTORY } from '../../log/directory-layout.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { SnapshotTransfers } from './snapshot-transfers.ts';
import type { Snapshots } from './snapshots.ts';
import { PAGE_FILES_LEVEL } from '../../machine/engine-levels.ts';

/** A leader that has lost a page stops if no other node has taken over after this many election timeouts. */
const HAND_OVER_TIMEOUTS = 10;

export const REPAIRING = "a page on this node's disk is damaged, and it is fetching the leader's data";

interface Queries {
  refuseAll(status: typeof Status.shuttingDown, reason: string): void;
}

export interface StateRepairDeps extends Pick<
  CommonDeps,
  'core' | 'log' | 'state' | 'options' | 'transport' | 'failed' | 'clusterId'
> {
  readonly snapshots: Pick<Snapshots, 'ask' | 'counts'>;
  readonly transfers: Pick<SnapshotTransfers, 'send'>;
  readonly reads: Queries;
  readonly waiting: Queries;
}

/**
 * Replaces the state of a node with the leader's: because a page of it is lost, or because its new code has done something
 * else with entries that it missed while it was being upgraded. Its log is right, so it keeps storing entries and voting.
 * Nothing of this is recorded on disk: a node that restarts meanwhile finds the same fault again.
 */
export class StateRepair {
  /** The state is wrong until a snapshot of at least this index is installed; 0 if it is not. */
  wantedIndex: Index = 0;
  /** Whether the reason is a lost page. */
  isForPage = false;
  readonly #deps: StateRepairDeps;
  #cancel: (() => void) | null = null;

  constructor(deps: StateRepairDeps) {
    this.#deps = deps;
  }

  /** Called in each turn: begins if the pager has lost a page. */
  checkPages(): void {
    const { core, failed, options, state } = this.#deps;
    const { lost } = state.pager;
    if (lost === null || this.isForPage || core.installing) return;
    const failure = this.#describe(lost);
    const { config } = core;
    const hasOthers =
      config.members.length === 0 ||
      config.members.some(({ id }) => id !== options.id && isVoter(config, id));
    // Below that level the leader may not know the request, and no snapshot needs the file.
    if (!hasOthers || state.engineLevel < PAGE_FILES_LEVEL) {
      failed(failure);
      return;
    }
    options.logger.error({ ...lost }, REPAIRING);
    this.close();
    this.isForPage = true;
    // Other nodes can answer now, and they still have the changes that watches wait for.
    for (const queries of [this.#deps.reads, this.#deps.waiting])
      queries.refuseAll(Status.shuttingDown, REPAIRING);
    this.begin(failure, HAND_OVER_TIMEOUTS * options.electionTimeoutMs);
  }

  /** Asks whoever leads, until `end`. If this node itself leads for `mayLeadMs`, nobody can help: it stops with `failure`. */
  begin(failure: Error, mayLeadMs = 0): void {
    const { core, failed, options, state, transport } = this.#deps;
    this.wantedIndex = Math.max(1, state.appliedIndex);
    let leadsSinceMs = Infinity;
    const ask = (): void => {
      const nowMs = options.runtime.now();
      leadsSinceMs = core.role === 'leader' ? Math.min(leadsSinceMs, nowMs) : Infinity;
      if (nowMs - leadsSinceMs >= mayLeadMs) {
        failed(failure);
        return;
      }
      this.#cancel = options.runtime.timer(options.heartbeatMs, ask);
      if (core.leader === 0 || core.role === 'leader' || core.installing) return;
      transport.send(core.leader, Lane.data, [encodeSnapshotWanted(this.wantedIndex)]);
      transport.flush();
    };
    ask();
  }

  /** Whether the snapshot of `index` replaces the state, even if this node has applied that entry. */
  wants(index: Index): boolean {
    return this.wantedIndex > 0 && index >= this.wantedIndex;
  }

  end(): void {
    this.wantedIndex = 0;
    this.isForPage = false;
    this.close();
  }

  close(): void {
    this.#cancel?.();
  }

  /** Called on the leader, each time that a follower asks. */
  handleWanted(peer: NodeId, index: Index): void {
    const { core, log, snapshots, transfers } = this.#deps;
    if (core.role !== 'leader') return;
    if ((log.snapshots.latest?.meta.index ?? 0) >= index) transfers.send(peer);
    else if (!snapshots.counts.running) snapshots.ask('repair of a peer');
  }

  /** Returns the failure of a node that no other can help. */
  #describe({ file, position }: LostPage): CordwoodError {
    const { clusterId, log } = this.#deps;
    const { latest } = log.snapshots;
    const where = `${PAGE_DIRECTORY}/${file}.pages is damaged at byte ${position}`;
    if (latest?.pages?.some(({ number, bytes }) => number === file && position < bytes) !== true) {
      const advice = 'No data is lost: restart the node. If this happens again, replace its disk.';
      return new CordwoodError('LOG_FAILED', `${where}. ${advice}`);
    }
    return new CordwoodError(
      'LOG_DAMAGED',
      `${where}, and no other node can supply the data. Restore the newest backup of cluster ${clusterId} with ` +
        `\`cordwood restore\`. This node had reached entry ${this.#deps.state.appliedIndex}; \`cordwood inspect FILE\` says ` +
        'how far a backup reaches.',
    );
  }
}
