import type { ClusterEvent } from './pair-run.ts';
import type { Program } from './program.ts';
import type { Conditions } from '../../../lib/testing/faults.ts';
import type { RaftNode } from '../../../lib/node/node.ts';
import type { SessionLimits } from '../../../lib/machine/sessions/session-table.ts';
import type { StateMachine } from '../../../lib/machine/state-machine.ts';

/** What users do with a cluster, and what they may rely on. Any file `test/…/x.workload.ts` exports `workloads`. */
export interface Workload {
  readonly name: string;
  /** How often the programs must report progress before the event, and again after it. Default 10. */
  readonly steps?: number;
  /** It reaches the cluster only through `program.connect`, so its programs can run in the processes of nodes. */
  readonly canEmbed?: boolean;
  /** The nodes ship a continuous backup, which `program.backup` reads. */
  readonly hasBackup?: boolean;
  /** The machine that the nodes run at first. Default: the built-in one. */
  readonly machine?: () => StateMachine;
  /** How long a snapshot of its machine takes. The nodes then take snapshots by replay time too, as they do by default. */
  readonly snapshotMs?: number;
  /** Replace the defaults on all nodes, so that a short run reaches them. */
  readonly sessionLimits?: Partial<SessionLimits>;
  /** For what happens only on a network or disk that is faster or slower than usual. */
  readonly conditions?: Partial<Conditions>;
  /** Events that only this workload meets, besides those that all do. */
  readonly ownEvents?: readonly ClusterEvent[];
  /** The events that it does not meet, by name, each with the reason. */
  readonly excludes?: Readonly<Record<string, string>>;
  /** Called once for each run. What the programs were told is kept in its closure, where it outlives them. */
  create(): WorkloadRun;
}

export interface WorkloadRun {
  /**
   * The main function of an application. Two replicas run it, and an event may kill them and start others. It calls
   * `program.progress()` whenever it has got something done, and closes what it has opened once `program.stopping` aborts.
   */
  main(program: Program): Promise<void>;
  /** The part of an application that runs beside every node. It is called in the node's process, at each start. */
  besideNode?(node: RaftNode): void;
  /** Runs when all replicas have ended. Compares the data with what they were told, and then deletes it. */
  verify(program: Program): Promise<void>;
}
