import { basename, dirname } from 'node:path';
import { JOURNAL_DIRECTORY } from '../directory-layout.ts';
import { diskErrorCode } from '../disk/disk-error.ts';
import { readAt, withFile } from '../disk/disk.ts';
import { FaultWait } from '../disk/fault-wait.ts';
import { NodeDisk } from '../disk/node-disk.ts';
import { PARITY_SUFFIX } from '../parity/parity-file.ts';
import { IDENTITY_FILE } from './identity.ts';

/** Returns a disk that waits out faults until its `faults` are set to null. */
export function waitingDisk(directory: string): NodeDisk {
  return Object.assign(new NodeDisk(), { faults: faultWaitFor(directory) });
}

/** For a data directory, or its journal. The disk counts as away if it delivers neither copy of the identity. */
export function faultWaitFor(directory: string, limitMs?: number): FaultWait {
  const disk = new NodeDisk();
  const roots = basename(directory) === JOURNAL_DIRECTORY ? [directory, dirname(directory)] : [directory];
  const paths = roots.flatMap((root) => ['', PARITY_SUFFIX].map((end) => `${root}/${IDENTITY_FILE}${end}`));
  const errorOf = (path: string): string | null | undefined => {
    try {
      // The kernel's cache would answer without the disk.
      withFile(disk, disk.openDirect(path, 'read'), (fd) => readAt(disk, fd, 0, 1));
      return null;
    } catch (error) {
      return diskErrorCode(error);
    }
  };
  return new FaultWait(() => {
    const errors = paths.map(errorOf);
    return errors.includes(null) || !errors.includes('EIO');
  }, limitMs);
}
