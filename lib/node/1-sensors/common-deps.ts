import type { RaftCore } from '../../core/raft-core.ts';
import type { NodeId } from '../../core/types.ts';
import type { LogStore } from '../../log/log-store.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import type { StateMachine } from '../../machine/state-machine.ts';
import type { Transport } from '../../transport/transport.ts';
import type { Logger } from '../../util/logger.ts';
import type { Runtime } from '../../util/runtime.ts';
import type { ClusterClock } from '../0-base/clock/cluster-clock.ts';
import type { Holds } from '../0-base/holds/holds.ts';
import type { Replies } from '../0-base/loop/replies.ts';
import type { TurnLoop } from '../0-base/loop/turn-loop.ts';
import type { ResolvedOptions } from '../0-base/options/options.ts';
import type { Introduce } from '../0-base/peers/introduce.ts';
import type { LaggingFollowers } from './peers/lagging-followers.ts';
import type { Quiescence, Liveness } from './peers/liveness.ts';
import type { PeerRegistry } from '../0-base/peers/peer-registry.ts';
import type { PeerReports } from './peers/peer-reports.ts';
import type { OwnCluster } from '../0-base/peers/own-cluster.ts';

/**
 * The parts of a node that many others use. A part picks from here those that it needs, and names any further ones
 * itself. The folders that this file imports cannot import it, so their parts name all.
 */
export interface CommonDeps {
  readonly id: NodeId;
  readonly clusterId: string;
  readonly cluster: OwnCluster;
  /** Identifies this node's data directory. */
  readonly incarnation: string;
  readonly options: ResolvedOptions;
  readonly electionTimeoutMs: number;
  readonly runtime: Runtime;
  readonly logger: Logger;

  readonly core: RaftCore;
  readonly log: LogStore;
  readonly state: ReplicatedState;
  readonly machine: StateMachine;
  readonly clock: ClusterClock;
  readonly loop: TurnLoop;
  readonly replies: Replies;
  /** Decides what the node may do. Components and services register their restrictions here. */
  readonly holds: Holds;
  /** Causes a turn. */
  readonly wake: () => void;
  /** Stops the node, because its disk or its machine failed. */
  readonly failed: (error: Error) => void;

  readonly transport: Transport;
  /** Peers whose control lane is up. */
  readonly connected: ReadonlySet<NodeId>;
  readonly registry: PeerRegistry;
  readonly reports: PeerReports;
  readonly liveness: Liveness;
  readonly laggards: LaggingFollowers;
  readonly quiescence: Quiescence;
  readonly introduce: Introduce;
  /** Like `introduce`, but only for nodes of this cluster. */
  readonly askMember: Introduce;
}
