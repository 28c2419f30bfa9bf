import type { Index } from '../../core/types.ts';
import type { StoredSnapshot } from '../../log/log-store.ts';
import { AnswerCheck } from './answers/answer-check.ts';
import { Applier } from './apply/applier.ts';
import { ApplyBacklog } from './apply/apply-backlog.ts';
import { LinkChecks } from './links/link-checks.ts';
import { PeerBacklogs } from './apply/peer-backlogs.ts';
import { EffectsExchange } from './answers/effects-exchange.ts';
import { StateRepair } from './snapshots/state-repair.ts';
import { SnapshotPauses } from './snapshots/snapshot-pauses.ts';
import { installSnapshot, SnapshotReceiver } from './snapshots/snapshot-receiver.ts';
import { SnapshotRounds } from './snapshots/snapshot-rounds.ts';
import { SnapshotTransfers } from './snapshots/snapshot-transfers.ts';
import { Snapshots } from './snapshots/snapshots.ts';
import { TransferNotices } from './snapshots/transfer-notices.ts';
import { BatchLayer } from '../2-batch-writes/layer.ts';

/** Applies entries, compares answers, and takes and transfers snapshots. */
export abstract class ApplyLayer extends BatchLayer {
  readonly links: LinkChecks = new LinkChecks(this);
  readonly effectsExchange: EffectsExchange = new EffectsExchange(this);
  readonly stateRepair: StateRepair = new StateRepair(this);
  readonly answers: AnswerCheck = new AnswerCheck(this);
  readonly replayedBytes: number = this.opened.replayedBytes;
  readonly applier: Applier = new Applier(this);
  readonly backlog: ApplyBacklog = new ApplyBacklog(this);
  readonly peerBacklogs: PeerBacklogs = new PeerBacklogs(this);
  readonly transferNotices: TransferNotices = new TransferNotices(this);
  readonly transfers: SnapshotTransfers = new SnapshotTransfers(this);
  readonly receiver: SnapshotReceiver = new SnapshotReceiver(this, (stored) => installSnapshot(stored, this));
  readonly rounds: SnapshotRounds = new SnapshotRounds(this);
  readonly pauses: SnapshotPauses = new SnapshotPauses(this);
  readonly snapshots: Snapshots = new Snapshots(this);
  readonly reinstall = (own: StoredSnapshot): Promise<boolean> => installSnapshot(own, this, true);

  onApplied(index: Index): void {
    this.answers.applied(index);
  }
}
