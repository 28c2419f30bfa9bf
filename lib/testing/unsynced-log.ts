import { randomFillSync } from 'node:crypto';
import type { OpenMode } from '../log/disk/disk.ts';
import { NodeDisk } from '../log/disk/node-disk.ts';
import { DirectLogStore } from '../log/engine/direct-log-store.ts';
import type { LogStore } from '../log/log-store.ts';
import type { LogStoreOptions } from '../log/thread/thread-log-store.ts';
import { systemRuntime } from '../util/runtime.ts';

/**
 * Opens the log of a test node. Its directory is removed after the test, so no commit need wait for the disk, nor for a
 * thread that competes with the other test files for a core.
 */
export async function openUnsyncedLog({ directory, events, sizes }: LogStoreOptions): Promise<LogStore> {
  return new DirectLogStore({
    disk: new UnsyncedDisk(),
    path: directory.path,
    owner: directory.owner,
    events,
    sizes: { ...sizes },
    schedule: (_step, _bytes, run) => systemRuntime.defer(run),
    random: (bytes) => void randomFillSync(bytes),
  });
}

class UnsyncedDisk extends NodeDisk {
  override openDirect(path: string, mode: OpenMode): number {
    return this.open(path, mode);
  }

  override datasync(): void {}

  override syncDirectory(): void {}
}
