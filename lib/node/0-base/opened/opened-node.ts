import type { RaftCore } from '../../../core/raft-core.ts';
import type { ReplicatedState } from '../../../machine/sessions/replicated-state.ts';
import type { Transport } from '../../../transport/transport.ts';
import type { JoiningNodes } from '../peers/joining-nodes.ts';
import type { ClusterClock } from '../clock/cluster-clock.ts';
import type { OwnCluster } from '../peers/own-cluster.ts';
import type { PeerRegistry } from '../peers/peer-registry.ts';
import type { AnswerRecorder } from './answer-recorder.ts';
import type { CommandCosts } from './command-costs.ts';
import type { Environment } from './environment.ts';

/** What a node has once its data is recovered and it listens. */
export interface OpenedNode {
  readonly environment: Environment;
  readonly cluster: OwnCluster;
  readonly registry: PeerRegistry;
  readonly joiningNodes: JoiningNodes;
  readonly core: RaftCore;
  readonly transport: Transport;
  readonly state: ReplicatedState;
  readonly clock: ClusterClock;
  /** Why the node starts in quarantine; null if it does not. */
  readonly quarantine: string | null;
  readonly answerRecorder: AnswerRecorder | null;
  /** Bytes of log that have been applied already. */
  readonly replayedBytes: number;
  /** How long applying them took. */
  readonly replayedMs: number;
  /** How long loading the snapshot took; 0 if there was none. */
  readonly restoredMs: number;
  readonly commandCosts: CommandCosts;
  /** Whether the machine consists only of built-in data types. */
  readonly isBuiltIn: boolean;
}
