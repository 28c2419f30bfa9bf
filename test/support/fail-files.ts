import { systemError } from '../../lib/log/disk/disk-error.ts';
import { MemoryDisk } from '../../lib/log/disk/memory-disk.ts';

/** Lets a call fail for the files in `paths`. The fault moves with a file, and spares a file that replaces it. */
export function failFiles(disk: MemoryDisk, paths: Set<string>, call: 'open' | 'read', code: string): void {
  disk.onCall = ({ operation, path }) => {
    if (operation === call && paths.has(path)) throw systemError(code, `${code}: ${path}`);
    if (operation === 'unlink') paths.delete(path);
    return undefined;
  };
  disk.rename = (from, to) => {
    MemoryDisk.prototype.rename.call(disk, from, to);
    paths.delete(to);
    // A node writes a spare before it reads it, and a write repairs a bad sector.
    if (paths.delete(from) && !`${from} ${to}`.includes('.spare')) paths.add(to);
  };
}
