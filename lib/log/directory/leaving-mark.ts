import { open, rm } from 'node:fs/promises';
import { lackedDescriptors } from '../../util/open-files.ts';
import { attempt } from '../disk/disk-error.ts';
import { type Disk, replaceSmallFile } from '../disk/disk.ts';
import { syncDirectoryLater } from '../disk/file-system.ts';
import { inheritOwner } from '../disk/ownership.ts';

export const LEAVING_FILE = 'journal-leaving';

/**
 * An empty file, which records that the node has handed over its journal for a removal. Both changes resolve when they are
 * durable, and reject with the disk's errors.
 */
export interface LeavingMark {
  /** True also if the disk cannot tell. */
  exists(): boolean;
  set(): Promise<void>;
  clear(): Promise<void>;
}

/** Returns a mark whose changes block the thread. That suits a simulated disk. */
export function leavingMark(disk: Disk, directory: string): LeavingMark {
  const path = `${directory}/${LEAVING_FILE}`;
  return {
    exists: () => attempt(() => disk.exists(path)) ?? true,
    set: async () => replaceSmallFile(disk, directory, LEAVING_FILE, new Uint8Array(0)),
    clear: async () => {
      if (disk.exists(path)) disk.unlink(path);
      disk.syncDirectory(directory);
    },
  };
}

/** Returns a mark on the real file system, whose changes run outside the event loop. */
export function systemLeavingMark(disk: Disk, directory: string): LeavingMark {
  const path = `${directory}/${LEAVING_FILE}`;
  const blocking = leavingMark(disk, directory);
  return {
    exists: () => blocking.exists(),
    set: async () => {
      try {
        const file = await open(path, 'w', 0o600);
        inheritOwner(path);
        await file.sync().finally(() => file.close());
        await syncDirectoryLater(directory);
      } catch (error) {
        // Only `disk` can use the descriptors that the node has reserved.
        if (!lackedDescriptors(error)) throw error;
        await blocking.set();
      }
    },
    clear: async () => {
      await rm(path, { force: true });
      await syncDirectoryLater(directory);
    },
  };
}
