import assert from 'node:assert/strict';
import fs from 'node:fs';
import { systemError } from '../../../lib/log/disk/disk-error.ts';
import { replaceSmallFile, writeFully } from '../../../lib/log/disk/disk.ts';
import { honoursOpenFlags } from '../../../lib/log/disk/file-system.ts';
import { NodeDisk } from '../../../lib/log/disk/node-disk.ts';
import { duty, type DutyCase } from '../support/duty-case.ts';
import type { StoreUser } from './store-user.ts';

/** Makes the next call of a function of `node:fs` fail, if `action` makes one. */
function withFault(
  name: 'writeSync' | 'fdatasyncSync' | 'fsyncSync',
  code: string,
  action: () => void,
): void {
  const real = { [name]: fs[name] };
  fs[name] = () => {
    Object.assign(fs, real);
    throw systemError(code, code);
  };
  try {
    action();
  } finally {
    Object.assign(fs, real);
  }
}

/** The paths of `NodeDisk` that the store takes rarely, or only on some file systems. */
export const realDiskCases: readonly DutyCase<StoreUser>[] = duty<StoreUser>('sync', {
  async 'datasync makes a file durable however it was opened'({ host }) {
    for (const way of ['cached', 'direct', 'synchronous', 'refused']) {
      const [disk, file] = [new NodeDisk(), `${host.path}/${way}`];
      replaceSmallFile(disk, host.path, way, Buffer.from('first'.padEnd(4096)));
      host.claim([{ file, beginsWith: 'first' }]);
      const fd =
        way === 'cached' ? disk.open(file, 'write') : disk.openDirect(file, 'write', way !== 'direct');
      const store = (text: string): void => {
        writeFully(disk, fd, [Buffer.from(text)], 0);
        disk.datasync(fd);
        host.claim([{ file, beginsWith: text }]);
      };
      if (way === 'refused' && honoursOpenFlags(host.path))
        withFault('writeSync', 'EINVAL', () => store('after a refusal'));
      store('overwritten');
      store('longer'.padEnd(4097));
      disk.truncate(fd, 0);
      disk.datasync(fd);
      store('after a truncation');
      disk.close(fd);
    }
  },
  async 'a failed sync is neither hidden nor retried'({ host: { disk, path } }) {
    const fd = disk.open(`${path}/file`, 'create');
    for (const code of ['EIO', 'ENOSPC']) {
      withFault('fdatasyncSync', code, () => assert.throws(() => disk.datasync(fd), { code }));
      withFault('fsyncSync', code, () => assert.throws(() => disk.syncDirectory(path), { code }));
    }
    disk.close(fd);
  },
});
