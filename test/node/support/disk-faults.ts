import type { RaftNode } from '../../../lib/built-in/node.ts';
import type { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { MIN_FREE_BYTES, type NodeCluster } from '../../support/cluster/node-cluster.ts';

/** Free bytes of a disk that counts as full. These logs have no reserve: with less, a vote could stop the node. */
export const FULL_DISK_BYTES: number = MIN_FREE_BYTES / 5;

/** Leaves `freeBytes` on the disk of a node, and has the node look. */
export function setFree(cluster: NodeCluster, id: number, freeBytes: number): void {
  const disk = cluster.disk(id);
  const { totalBytes, freeBytes: now } = disk.space();
  disk.capacityBytes = totalBytes - now + freeBytes;
  cluster.store(id).checkSpace();
}

/**
 * Makes a node see a full disk until the returned function is called, for tests under load. With `setFree`, the node would
 * free some space, accept entries again, and stop with `ENOSPC`: these logs have no reserve, and do not wait for space.
 */
export function keepFull(cluster: NodeCluster, id: number): () => void {
  const disk = cluster.disk(id);
  const actual = disk.space.bind(disk);
  // Only the node names a directory. The disk itself asks without one, to decide whether a write fits.
  disk.space = (directory?: string) =>
    directory === undefined ? actual() : { ...actual(), freeBytes: FULL_DISK_BYTES };
  cluster.store(id).checkSpace();
  return () => void (disk.space = actual);
}

/** Makes the files of `disk` those of an earlier copy of it. */
export function putBack(disk: MemoryDisk, copy: MemoryDisk): void {
  for (const path of disk.files()) disk.unlink(path);
  for (const path of copy.files()) {
    const fd = disk.open(path, 'create');
    disk.write(fd, [copy.content(path)], 0);
    disk.datasync(fd);
    disk.close(fd);
  }
  for (const directory of ['node', 'node/log', 'node/snapshots']) disk.syncDirectory(directory);
}

/** Starts a node over damaged files: it runs, whole or in quarantine, or it has refused and said why. */
export async function tryStart(cluster: NodeCluster, id: number): Promise<RaftNode | null> {
  try {
    return await cluster.startNode(id);
  } catch (error) {
    if (CordwoodError.is(error) && error.code === 'LOG_DAMAGED' && error.message.length > 10) return null;
    throw error;
  }
}
