import type { CertificateStore } from '../../transport/certificates/certificate-store.ts';
import type { Finding } from '../../util/finding.ts';
import type { JoiningNodes } from '../auto-id/joining-nodes.ts';
import type { WallClocks } from '../clock/wall-clocks.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { FileWatch } from '../health/file-watch.ts';
import type { Health } from '../health/health.ts';
import type { MemoryGuard } from '../shortage/memory-guard.ts';
import type { QuarantineGuard } from '../health/quarantine-guard.ts';
import type { SpaceGuard } from '../shortage/space-guard.ts';
import type { ApplyBacklog } from '../loop/apply-backlog.ts';
import type { Applier } from '../loop/applier.ts';
import type { Pipeline } from '../loop/pipeline.ts';
import type { LeaderWatch } from '../members/leader-watch.ts';
import type { Membership } from '../members/membership.ts';
import type { PeerBacklogs } from '../health/peer-backlogs.ts';
import type { Admission } from '../requests/admission.ts';
import type { Forwarder } from '../requests/forwarder.ts';
import type { PendingReads } from '../requests/pending-reads.ts';
import type { Waiters } from '../requests/waiters.ts';
import type { Services } from '../services/services.ts';
import type { SnapshotReceiver } from '../snapshots/snapshot-receiver.ts';
import type { SnapshotTransfers } from '../snapshots/snapshot-transfers.ts';
import type { Snapshots } from '../snapshots/snapshots.ts';
import type { LogRepair } from '../repair/log/log-repair.ts';
import type { DataRepair } from '../repair/data-repair.ts';

/** A component that reports its own findings. */
interface Reporter {
  findings(): Iterable<Finding>;
}

/** The components from which its status, metrics, explanation and summary are made. They are only read. */
export interface DescribedNode extends CommonDeps {
  readonly startedMs: number;
  readonly environment: Partial<Reporter> & {
    readonly certificates?: Pick<CertificateStore, 'current'> | undefined;
    repairedFiles?(): number;
  };
  readonly failure: Error | null;

  readonly admission: Admission;
  readonly pipeline: Pipeline;
  readonly forwarder: Forwarder;
  readonly applier: Applier;
  readonly backlog: Pick<ApplyBacklog, 'ms'>;
  readonly peerBacklogs: Pick<PeerBacklogs, 'of'>;
  readonly reads: PendingReads;
  readonly waiters: Waiters;
  readonly snapshots: Snapshots;
  readonly receiver: Pick<SnapshotReceiver, 'refusedBytes'>;
  readonly transfers: Pick<SnapshotTransfers, 'ackedBytesOf' | 'totalBytesOf'>;
  readonly logRepair: Pick<LogRepair, 'counts'>;
  readonly dataRepair: Pick<DataRepair, 'counts' | 'findings'>;
  readonly services: Pick<Services, 'backupStatus' | 'metrics'>;
  readonly leaderWatch: LeaderWatch;
  readonly membership: Membership;
  readonly joiningNodes: Pick<JoiningNodes, 'waiting'>;
  readonly activation: Reporter;

  readonly fileWatch: Pick<FileWatch, 'findings'>;
  readonly health: Health;
  readonly space: SpaceGuard;
  readonly memory: MemoryGuard;
  readonly quarantine: QuarantineGuard;
  readonly wallClocks: WallClocks;
  readonly answers: Reporter;
  readonly components: { findings(onlyCheap: boolean): Iterable<Finding> };
}
