import { crc32 } from '../../protocol/crc.ts';
import type { NodeId } from '../core/types.ts';
import type { Disk } from './disk/disk.ts';

/** The subdirectories of a node's data directory. docs/internals/storage.md shows all of its files. */
export const LOG_DIRECTORY = 'log';
export const SNAPSHOT_DIRECTORY = 'snapshots';
/** What does not fit into memory, and the data of large snapshots. A node that never had much data has no such directory. */
export const PAGE_DIRECTORY = 'pages';
/** Lists the page files that have lost pages, while there are any. */
export const DAMAGE_FILE = 'damaged';
/** The journal has a log and snapshots of its own. It exists once a service has written to it. */
export const JOURNAL_DIRECTORY = 'merged';

/** Whether a data directory holds a journal. */
export function hasJournal(disk: Pick<Disk, 'exists'>, path: string): boolean {
  return disk.exists(`${path}/${JOURNAL_DIRECTORY}`);
}
/** Digests of what the commands of a user's machine did since the last snapshot. */
export const ANSWERS_DIRECTORY = 'answers';

/** The checksum stored in every file of a node, so that files of another node are noticed. */
export function ownerOf(of: {
  clusterId: string;
  nodeId: NodeId;
  incarnation: string;
  owner?: number;
}): number {
  return of.owner ?? crc32(`${of.clusterId}\n${of.nodeId}\n${of.incarnation}`);
}
/** With this file, an operator gives up all page files that are missing at the next start. */
export const PAGES_GONE_FILE = 'pages-gone';

/** The folder of a volume in which a restore writes its directories, before it moves them into the slots. */
export const RESTORING = 'restoring';
