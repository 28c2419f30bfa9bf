// @shares-process
import fs from 'node:fs';
import t from '../../support/tap.ts';
import { systemError } from '../../../lib/log/disk/disk-error.ts';
import { NodeDisk } from '../../../lib/log/disk/node-disk.ts';
import { testDir } from '../../support/test-dir.ts';

t.test('a patient disk repeats the opens that a write depends on', async (t) => {
  const dir = testDir(t);
  const disk = Object.assign(new NodeDisk(), { patient: true });
  const { openSync } = fs;
  t.teardown(() => Object.assign(fs, { openSync }));
  const failOnce = (): void => {
    fs.openSync = () => {
      fs.openSync = openSync;
      throw systemError('EIO', 'EIO');
    };
  };
  for (const mode of ['create', 'write'] as const) {
    failOnce();
    disk.close(disk.open(`${dir}/file`, mode));
  }
  failOnce();
  disk.syncDirectory(dir);
  failOnce();
  t.throws(() => disk.open(`${dir}/file`, 'read'), { code: 'EIO' });
});
