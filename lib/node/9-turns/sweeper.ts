import { NO_CAUSE, type Causes } from '../0-base/loop/cause.ts';
import { reapSessions, type SessionReaperDeps } from '../6-maintenance/shortage/session-reaper.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { WallClocks } from '../1-sensors/clock/wall-clocks.ts';
import type { DeadConnectionDetector } from '../1-sensors/peers/dead-connection-detector.ts';
import type { RecordBuffer } from '../2-batch-writes/record-buffer.ts';
import type { LinkChecks } from '../3-apply-writes/links/link-checks.ts';
import type { SnapshotReceiver } from '../3-apply-writes/snapshots/snapshot-receiver.ts';
import type { SnapshotTransfers } from '../3-apply-writes/snapshots/snapshot-transfers.ts';
import type { TransferNotices } from '../3-apply-writes/snapshots/transfer-notices.ts';
import type { Forwarder } from '../4-serve-requests/forwarding/forwarder.ts';
import type { BaselineGate } from '../4-serve-requests/members/baseline-gate.ts';
import type { PendingReads } from '../4-serve-requests/reads/pending-reads.ts';
import type { Admission } from '../4-serve-requests/writes/admission.ts';
import type { HoldWatch } from '../6-maintenance/hold-watch.ts';
import type { ReportSender } from '../6-maintenance/report-sender.ts';
import type { Admin } from '../8-api/admin/admin.ts';

type SweeperDeps = SessionReaperDeps &
  Pick<CommonDeps, 'core' | 'electionTimeoutMs' | 'state'> & {
    readonly wallClocks: Pick<WallClocks, 'check'>;
    readonly deadConnections: Pick<DeadConnectionDetector, 'check'>;
    readonly records: Pick<RecordBuffer, 'trim'>;
    readonly links: Pick<LinkChecks, 'leaderTransferMs'>;
    readonly receiver: Pick<SnapshotReceiver, 'sweep'>;
    readonly transfers: Pick<SnapshotTransfers, 'sweep'>;
    readonly transferNotices: Pick<TransferNotices, 'sweep'>;
    readonly forwarder: Pick<Forwarder, 'expire' | 'expireAtFormerLeaders'>;
    readonly baseline: Pick<BaselineGate, 'sweep'>;
    readonly reads: Pick<PendingReads, 'expire'>;
    readonly admission: Pick<Admission, 'expire'>;
    readonly holdWatch: Pick<HoldWatch, 'sweep'>;
    readonly reportSender: Pick<ReportSender, 'sendIfDue'>;
    readonly admin: Pick<Admin, 'relay'>;
  };

/** Handles cases that no event reports: answers that were lost on the way, and transfers without progress. */
export class Sweeper {
  readonly wakesOn: Causes = NO_CAUSE;
  readonly #deps: SweeperDeps;
  #dueMs = -Infinity;

  constructor(deps: SweeperDeps) {
    this.#deps = deps;
  }

  /** No turn is needed for the sweep alone: heartbeats cause turns, and without heartbeats, the election timeout does. */
  nextVisitMs(): number {
    return this.#dueMs;
  }

  turn(now: number): void {
    if (now < this.#dueMs) return;
    const node = this.#deps;
    const { admin, admission, electionTimeoutMs, forwarder, reads, receiver, transfers } = node;
    const timeoutMs = 5 * electionTimeoutMs;
    this.#dueMs = now + electionTimeoutMs;
    admission.expire(now);
    node.baseline.sweep();
    forwarder.expireAtFormerLeaders(node.core.leader, now - electionTimeoutMs);
    if (now - node.links.leaderTransferMs >= timeoutMs) {
      forwarder.expire(now - timeoutMs);
      reads.expire(now - timeoutMs);
    }
    admin.relay.expire(now, timeoutMs);
    node.transferNotices.sweep(now);
    transfers.sweep(timeoutMs);
    receiver.sweep();
    node.reportSender.sendIfDue(now);
    node.wallClocks.check();
    node.deadConnections.check(now);
    node.records.trim();
    node.state.pager.retry();
    node.holdWatch.sweep();
    reapSessions(node);
  }
}
