import path from 'node:path';
import type { Disk } from '../disk/disk.ts';
import { makeDirectory } from '../disk/make-directory.ts';
import { NodeDisk } from '../disk/node-disk.ts';
import { lockDirectory } from '../directory-lock/directory-lock.ts';
import { createDirectory, refuseForeign, unusable } from './data-directory.ts';
import { IDENTITY_FILE, readIdentity, type Identity } from './identity.ts';

/** The identity of a new directory whose node waits to be added to a running cluster. */
export type Newcomer = Pick<Identity, 'clusterId' | 'nodeId' | 'members' | 'incarnation'>;

/** Returns the identity in a directory; null if there is none. */
export function identityIn(directory: string): Identity | null {
  const disk = new NodeDisk();
  return disk.exists(`${directory}/${IDENTITY_FILE}`) ? readIdentity(disk, directory) : null;
}

/**
 * Turns an empty directory into that of a node which joins a running cluster. `choose` determines the identity. It may
 * take long; the directory is locked meanwhile. If it resolves to null, the directory stays empty.
 *
 * @throws CordwoodError as `DataDirectory.open`, and any error of `choose`
 */
export async function fillDirectory(
  where: string,
  machine: string,
  choose: () => Promise<Newcomer | null>,
): Promise<void> {
  const directory = path.resolve(where);
  try {
    makeDirectory(directory);
    const lock = await lockDirectory(directory);
    try {
      const disk: Disk = new NodeDisk();
      // Check this first, so that the node does not get a number that it could not keep.
      refuseForeign(disk, directory);
      const chosen = await choose();
      if (chosen === null) return;
      createDirectory(disk, directory, { ...chosen, machine }, chosen, chosen.incarnation);
    } finally {
      await lock.release();
    }
  } catch (error) {
    throw unusable(error, directory);
  }
}
