import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { LinkChecks } from '../../3-apply-writes/links/link-checks.ts';

export interface TransferDeps extends Pick<CommonDeps, 'core' | 'electionTimeoutMs' | 'runtime'> {
  readonly links: Pick<LinkChecks, 'leaderTransferMs' | 'isTransferringTo'>;
}

/** Whether the answers to a node's clients may be waiting for a slow transfer from the leader, which advances. */
export function awaitsTransfer({ core, electionTimeoutMs, links, runtime }: TransferDeps): boolean {
  // A follower learns of the progress only in rounds, and the last bytes arrive after the last report.
  if (core.role !== 'leader') return runtime.now() - links.leaderTransferMs < 2 * electionTimeoutMs;
  // Any slow voter counts, because the others may be unable to acknowledge. A needless wait only delays a timeout.
  return core.commitIndex < core.lastIndex && core.config.voters.some((id) => links.isTransferringTo(id));
}
