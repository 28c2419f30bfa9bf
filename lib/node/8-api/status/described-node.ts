import type { CertificateStore } from '../../../transport/certificates/certificate-store.ts';
import type { Finding } from '../../../util/finding.ts';
import type { JoiningNodes } from '../../0-base/peers/joining-nodes.ts';
import type { WallClocks } from '../../1-sensors/clock/wall-clocks.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { FileWatch } from '../../7-repair/files/file-watch.ts';
import type { Health } from '../../1-sensors/health/health.ts';
import type { MemoryGuard } from '../../4-serve-requests/shortage/memory-guard.ts';
import type { QuarantineGuard } from '../../7-repair/log/quarantine-guard.ts';
import type { SpaceGuard } from '../../1-sensors/disk-space/space-guard.ts';
import type { ApplyBacklog } from '../../3-apply-writes/apply/apply-backlog.ts';
import type { Applier } from '../../3-apply-writes/apply/applier.ts';
import type { Pipeline } from '../../2-batch-writes/pipeline.ts';
import type { LeaderWatch } from '../../5-leadership/leader-watch.ts';
import type { Membership } from '../../4-serve-requests/members/membership.ts';
import type { PeerBacklogs } from '../../3-apply-writes/apply/peer-backlogs.ts';
import type { Admission } from '../../4-serve-requests/writes/admission.ts';
import type { Forwarder } from '../../4-serve-requests/forwarding/forwarder.ts';
import type { PendingReads } from '../../4-serve-requests/reads/pending-reads.ts';
import type { Waiters } from '../../4-serve-requests/reads/waiters.ts';
import type { Services } from '../../4-serve-requests/services/services.ts';
import type { SnapshotReceiver } from '../../3-apply-writes/snapshots/snapshot-receiver.ts';
import type { SnapshotTransfers } from '../../3-apply-writes/snapshots/snapshot-transfers.ts';
import type { Snapshots } from '../../3-apply-writes/snapshots/snapshots.ts';
import type { LogRepair } from '../../7-repair/log/log-repair.ts';
import type { DataRepair } from '../../7-repair/data/data-repair.ts';
import type { Components } from '../../0-base/hooks/components.ts';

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
  readonly components: Pick<Components, 'findings'>;
}
