import { LOG_DIRECTORY, ownerOf } from '../directory-layout.ts';
import { diskErrorCode, isOutOfFiles } from '../disk/disk-error.ts';
import type { Disk } from '../disk/disk.ts';
import { copyInParity } from '../parity/parity-file.ts';
import { ownerOfSegments } from '../segments/segment-reader.ts';
import { decodeIdentity, type Identity, IDENTITY_FILE, readIdentity } from './identity.ts';
import type { DirectoryReport } from './inspect-directory.ts';

/** Stands for a cluster or an incarnation that no file names any more. */
export const UNKNOWN = 'unknown';

/** Reads the identity of a directory, from its parity if the file is missing. Returns null if neither has it. */
export function storedIdentity(disk: Disk, path: string): Identity | null {
  const file = `${path}/${IDENTITY_FILE}`;
  try {
    const copy = disk.exists(file) ? null : copyInParity(disk, file);
    return copy === null ? readIdentity(disk, path) : decodeIdentity(copy, file);
  } catch (error) {
    // A later version has written it, and this one must not interpret its log.
    if (diskErrorCode(error) === 'INCOMPATIBLE_VERSION') throw error;
    if (isOutOfFiles(error)) throw error;
    return null;
  }
}

/**
 * Works out whose directory this is, if `identity` and its parity are both gone. Every segment has a checksum of the cluster,
 * the node and its incarnation, and the log lists the members. `others` are the identities of the directories beside it.
 * Returns null if there is no log, or if it belongs to none of their clusters.
 */
export function identityFromLog(
  disk: Disk,
  report: DirectoryReport,
  others: readonly Identity[],
): Identity | null {
  const directory = `${report.path}/${LOG_DIRECTORY}`;
  const owner = disk.exists(directory) ? ownerOfSegments(disk, directory) : undefined;
  if (owner === undefined || report.config === null) return null;
  const { features, members } = report.config.config;
  const rest = { members, createdMs: 0, owner, ...(features && { features }) };
  const candidates = members.map(({ id, incarnation = UNKNOWN }) => ({ nodeId: id, incarnation }));
  for (const { clusterId, machine } of others) {
    const own = candidates.find((each) => ownerOf({ clusterId, ...each }) === owner);
    if (own !== undefined)
      return { ...rest, ...own, clusterId, ...(machine === undefined ? {} : { machine }) };
  }
  // A node's list of peers never contains the node itself, so it is the member that is missing there.
  const own = candidates.find(({ nodeId }) => !report.peers.some(([id]) => id === nodeId));
  return others.length > 0 || own === undefined ? null : { ...rest, ...own, clusterId: UNKNOWN };
}
