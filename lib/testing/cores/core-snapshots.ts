/** Snapshots of simulated cores. Each step takes its time on the disk, and the node may crash in between. */
import type { Index, NodeId, SnapshotMeta } from '../../core/types.ts';
import type { CheckedNode, CoreChecker } from '../checks/core-checker.ts';
import type { CoreDisk } from './core-disk.ts';

/** A node that takes and installs snapshots. */
export interface SnapshotNode extends CheckedNode {
  readonly disk: CoreDisk;
  applied: Index;
}

/** The cluster to which the node belongs. */
export interface SnapshotCluster {
  readonly checker: CoreChecker;
  /** Runs `action` on `node` after some disk work, unless the node crashes first. */
  later(node: SnapshotNode, action: () => void): void;
  /** Called when `receiver` has finished processing the snapshot that `sender` has sent. */
  snapshotDone(receiver: SnapshotNode, sender: NodeId): void;
}

/** Takes a snapshot of the applied and durable state. The log that it covers is removed, except for `trailing` entries. */
export function takeSnapshot(cluster: SnapshotCluster, node: SnapshotNode, trailing: number): void {
  const { core, disk, log, applied: index } = node;
  if (core.installing || index > core.durableIndex || index <= (disk.snapshot?.index ?? 0)) return;
  const at = core.configAt(index);
  const meta = { index, term: core.termAt(index), config: at.config, configIndex: at.index };
  cluster.checker.snapshotTaken(node, meta);
  cluster.later(node, () => {
    disk.storeSnapshot(meta);
    const to = index - trailing;
    if (to <= core.prevIndex) return;
    core.compact(to);
    log.compactTo(to);
    if (disk.log.termAt(to) >= 0) disk.log.compactTo(to);
  });
}

/** Installs a snapshot that was received completely. It is made durable first; installing takes time too. */
export function installSnapshot(
  cluster: SnapshotCluster,
  node: SnapshotNode,
  from: NodeId,
  meta: SnapshotMeta,
): void {
  const { core, disk, log } = node;
  cluster.later(node, () => {
    disk.storeSnapshot(meta);
    if (!core.beginInstall(meta)) {
      cluster.snapshotDone(node, from);
      return;
    }
    cluster.later(node, () => {
      core.snapshotInstalled();
      node.applied = meta.index;
      if (log.termAt(meta.index) === meta.term) log.compactTo(meta.index);
      else log.reset(meta.index, meta.term);
      cluster.snapshotDone(node, from);
    });
  });
}
