import type { Position } from '../../../protocol/client/position.ts';
import { warnOfFault } from '../../util/warn-once.ts';

/**
 * Detects that a cluster has gone back in time. If all its files are replaced by older ones, no node can
 * tell. However, the cluster then writes log indexes that the client has already seen, with later timestamps,
 * which a node that merely lags never does.
 */
export class RollbackWatch {
  #clusterId = '';
  /** The furthest position that any node has reported. */
  #seen: Position | null = null;

  /** Returns whether `position` shows that the cluster has gone back. */
  hear(clusterId: string, position: Position): boolean {
    const seen = clusterId === this.#clusterId ? this.#seen : null;
    const isRepeated = seen !== null && position.index <= seen.index;
    if (isRepeated) {
      if (position.timeMs <= seen.timeMs) return false;
      warnOfFault(
        'CORDWOOD_WENT_BACK',
        `the cluster ${clusterId} has gone back in time: this client had already seen log entry ` +
          `${seen.index}, but the cluster has since written a new entry ${position.index}. Acknowledged ` +
          'writes may be lost, and IDs and fencing tokens may repeat. If the disks were rolled back ' +
          'by mistake, stop the nodes and put the newer data back, or restore a backup',
      );
    }
    this.#clusterId = clusterId;
    this.#seen = position;
    return isRepeated;
  }
}
