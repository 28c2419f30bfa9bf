import { crc32 } from '../../protocol/crc.ts';
import type { NodeId } from '../core/types.ts';
import type { Disk } from './disk/disk.ts';

/** The subdirectories of a node's data directory. docs/internals/storage.md shows all of its files. */
export const LOG_DIRECTORY = 'log';
export const SNAPSHOT_DIRECTORY = 'snapshots';
/** Merged data has a log and snapshots of its own. A node without merged data has no such directory. */
export const MERGED_DIRECTORY = 'merged';

/** Whether a data directory holds merged data. */
export function hasMergedStore(disk: Pick<Disk, 'exists'>, path: string): boolean {
  return disk.exists(`${path}/${MERGED_DIRECTORY}`);
}

/** The checksum stored in every file of a node, so that files of another node are noticed. */
export function ownerOf(of: { clusterId: string; nodeId: NodeId; incarnation: string }): number {
  return crc32(`${of.clusterId}\n${of.nodeId}\n${of.incarnation}`);
}
