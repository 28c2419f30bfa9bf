import type { LogStore } from '../../log/log-store.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import type { StateMachine } from '../../machine/state-machine.ts';
import type { Admission } from '../requests/admission.ts';
import type { ClockOffsets, WallClocks } from '../clock/wall-clocks.ts';
import type { Health } from '../guards/health.ts';
import type { MemoryGuard, MemoryStatus } from '../guards/memory-guard.ts';
import type { MergedStatus } from '../merged/merged-status.ts';
import type { LatencyCounts } from '../loop/latency.ts';
import type { PendingReads } from '../requests/pending-reads.ts';
import type { Pipeline } from '../loop/pipeline.ts';
import type { SnapshotCounts } from '../snapshots/snapshot-taker.ts';
import type { Snapshots } from '../snapshots/snapshots.ts';
import type { Takers } from '../requests/takers.ts';
import type { NodeStatus } from './status.ts';

/** A sample of a node's important figures. Durations are in milliseconds, sizes in bytes. */
export interface NodeMetrics {
  readonly status: NodeStatus;
  /** Bytes of requests that the node has accepted and not yet settled. */
  readonly queuedBytes: number;
  readonly saturated: boolean;
  /** On the leader: calls that wait until there is something to take. */
  readonly takers: number;
  /** How often this node saw the leader change, including changes to no leader. */
  readonly leaderChanges: number;
  readonly segments: number;
  readonly snapshotBytes: number;
  readonly snapshots: SnapshotCounts;
  /** Time from handing a write to the log until it is durable. */
  readonly sync: LatencyCounts;
  /** On the leader: time from proposing a batch until it is committed. */
  readonly commit: LatencyCounts;
  /** How far this node's clocks are ahead of the time that most nodes agree on. */
  readonly clockOffsets?: ClockOffsets;
  /** Absent in the simulator. */
  readonly memory?: MemoryStatus | undefined;
  /** The merged data; absent if there is none. */
  readonly merged?: MergedStatus;
  /** The machine's own counters, by name. */
  readonly machine: Readonly<Record<string, number>>;
  /** Why the machine's `counts` failed; absent if it did not. */
  readonly machineError?: string;
  /**
   * When the certificate for other nodes, or one of the authorities that signed it, expires, in milliseconds since
   * 1970. Absent without TLS.
   */
  readonly certificateValidTo?: number;
  /** When it should have been renewed: for the last sixth of its lifetime, and 30 days at most. */
  readonly certificateOverdueAt?: number;
}

export interface MetricsParts {
  readonly log: LogStore;
  readonly state: ReplicatedState;
  readonly admission: Admission;
  readonly reads: PendingReads;
  readonly pipeline: Pipeline;
  readonly snapshots: Snapshots;
  readonly health: Health;
  readonly takers: Takers;
  readonly wallClocks: WallClocks;
  readonly memory: MemoryGuard;
}

/** Collects the figures that the parts of a node count anyway. Collecting takes some time, counting hardly any. */
export function metricsOf(
  { log, state, admission, reads, pipeline, snapshots, health, takers, wallClocks, memory }: MetricsParts,
  status: NodeStatus,
  leaderChanges: number,
): NodeMetrics {
  const { segments, snapshotBytes } = log.stats;
  return {
    status,
    queuedBytes: admission.uncommittedBytes + reads.asideBytes,
    saturated: admission.saturated,
    takers: takers.count,
    leaderChanges,
    segments,
    snapshotBytes,
    snapshots: snapshots.counts,
    sync: health.sync.counts(),
    commit: pipeline.proposals.latency.counts(),
    clockOffsets: wallClocks.offsets(),
    memory: memory.status,
    ...countsOf(state.machine),
  };
}

/** An error in the `counts` of a program's machine must not hide the state of its node. */
function countsOf(machine: StateMachine): Pick<NodeMetrics, 'machine' | 'machineError'> {
  try {
    return { machine: machine.counts?.() ?? {} };
  } catch (error) {
    return { machine: {}, machineError: error instanceof Error ? error.message : String(error) };
  }
}
