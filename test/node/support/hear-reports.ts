import { PeerKind } from '../../../protocol/constants.ts';
import { peerFrameKind } from '../../../protocol/peer/peer-frame.ts';
import { decodeReport, type PeerReport } from '../../../protocol/peer/peer-report.ts';
import type { NodeCluster } from '../../support/cluster/node-cluster.ts';

/** Calls `take` with each report that node `to` takes from now on. */
export function hearReports(
  cluster: NodeCluster,
  to: number,
  take: (from: number, report: PeerReport) => void,
): void {
  cluster.onFrame = (id, bytes, start, end, from) => {
    if (id === to && peerFrameKind(bytes, start) === PeerKind.report)
      take(from, decodeReport(bytes, start, end));
  };
}
