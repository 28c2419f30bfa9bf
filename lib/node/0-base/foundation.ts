import type { RaftCore } from '../../core/raft-core.ts';
import type { NodeId } from '../../core/types.ts';
import type { JournalFiles } from '../../log/directory/journal-files.ts';
import type { LogStore } from '../../log/log-store.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import type { StateMachine } from '../../machine/state-machine.ts';
import type { Transport } from '../../transport/transport.ts';
import type { Logger } from '../../util/logger.ts';
import type { Runtime } from '../../util/runtime.ts';
import type { JoiningNodes } from './peers/joining-nodes.ts';
import type { ClusterClock } from './clock/cluster-clock.ts';
import type { ResolvedOptions } from './options/options.ts';
import type { Introduce } from './peers/introduce.ts';
import type { OwnCluster } from './peers/own-cluster.ts';
import type { PeerRegistry } from './peers/peer-registry.ts';
import type { AnswerRecorder } from './opened/answer-recorder.ts';
import type { OpenedNode } from './opened/opened-node.ts';
import type { Environment } from './opened/environment.ts';

/**
 * What a node is given, by the program and by its start. A class of its own, because the fields of a layer are built
 * before its constructor runs, and need these.
 */
export class Foundation {
  readonly options: ResolvedOptions;
  readonly opened: OpenedNode;
  readonly id: NodeId;
  readonly runtime: Runtime;
  readonly logger: Logger;
  readonly electionTimeoutMs: number;
  readonly startedMs: number;
  readonly environment: Environment;
  readonly clusterId: string;
  readonly cluster: OwnCluster;
  readonly incarnation: string;
  readonly introduce: Introduce;
  readonly journalFiles: JournalFiles | undefined;
  readonly log: LogStore;
  readonly core: RaftCore;
  readonly transport: Transport;
  readonly state: ReplicatedState;
  readonly machine: StateMachine;
  readonly clock: ClusterClock;
  readonly registry: PeerRegistry;
  readonly joiningNodes: JoiningNodes;
  readonly answerRecorder: AnswerRecorder | null;
  /**
   * The values of the fields above. They must not be treated as components: a program's machine may have an
   * unrelated `close` method.
   */
  protected readonly given: ReadonlySet<unknown>;

  constructor(options: ResolvedOptions, opened: OpenedNode) {
    this.options = options;
    this.opened = opened;
    ({ id: this.id, runtime: this.runtime, logger: this.logger } = options);
    this.electionTimeoutMs = options.electionTimeoutMs;
    this.startedMs = options.runtime.now();
    const { environment } = opened;
    this.environment = environment;
    ({ clusterId: this.clusterId, incarnation: this.incarnation, introduce: this.introduce } = environment);
    ({ journal: this.journalFiles, log: this.log } = environment);
    ({ core: this.core, transport: this.transport, state: this.state, clock: this.clock } = opened);
    ({
      cluster: this.cluster,
      registry: this.registry,
      joiningNodes: this.joiningNodes,
      answerRecorder: this.answerRecorder,
    } = opened);
    this.machine = opened.state.machine;
    this.given = new Set(Object.values(this));
  }
}
