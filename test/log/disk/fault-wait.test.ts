// @shares-process
import fs from 'node:fs';
import t, { type Test } from '../../support/tap.ts';
import { createDirectory } from '../../../lib/log/directory/data-directory.ts';
import { faultWaitFor } from '../../../lib/log/directory/waiting-disk.ts';
import { systemError } from '../../../lib/log/disk/disk-error.ts';
import { readSmallFile } from '../../../lib/log/disk/disk.ts';
import { outlastFault } from '../../../lib/log/disk/fault-wait.ts';
import { NodeDisk } from '../../../lib/log/disk/node-disk.ts';
import { startFailure } from '../../../lib/node/start/start-failure.ts';
import { testDir } from '../../support/test-dir.ts';

/** Reads fail while `fails` says so of their file. */
function sickDisk(
  t: Test,
  limitMs: number,
  fails: (path: string) => boolean,
): { disk: NodeDisk; vote: string } {
  const dir = testDir(t);
  const disk = new NodeDisk();
  createDirectory(disk, dir, { clusterId: 'c', nodeId: 1, members: [] });
  disk.faults = faultWaitFor(dir, limitMs);
  const { openSync, readSync } = fs;
  const paths = new Map<number, string>();
  t.teardown(() => Object.assign(fs, { openSync, readSync }));
  fs.openSync = (path, ...rest) => {
    const fd = openSync(path, ...rest);
    paths.set(fd, String(path));
    return fd;
  };
  fs.readSync = (fd: number, ...rest: unknown[]) => {
    const path = paths.get(fd) ?? '';
    if (path.startsWith(dir) && fails(path)) throw systemError('EIO', 'EIO: i/o error, read');
    return Reflect.apply(readSync, fs, [fd, ...rest]) as number;
  };
  return { disk, vote: `${dir}/vote` };
}

t.test('a transient fault only delays a read', async (t) => {
  let failures = 0;
  const { disk, vote } = sickDisk(t, 60_000, () => failures++ < 7);
  t.ok(readSmallFile(disk, vote, Infinity).length > 0);
});

t.test('a file that fails alone has a bad sector', async (t) => {
  const { disk, vote } = sickDisk(t, 100, (path) => path.endsWith('/vote'));
  t.throws(() => readSmallFile(disk, vote, Infinity), { code: 'EIO' });
  disk.unlink(vote);
});

t.test('a disk that stays away is no damage, and nothing is changed afterwards', async (t) => {
  let isAway = true;
  const { disk, vote } = sickDisk(t, 100, () => isAway);
  t.throws(() => readSmallFile(disk, vote, Infinity), { code: 'ETIMEDOUT' });
  isAway = false;
  t.throws(() => disk.unlink(vote), { code: 'ETIMEDOUT' });
  t.throws(() => disk.open(vote, 'write'), { code: 'ETIMEDOUT' });
  t.match(startFailure(disk.faults!.failure), { code: 'LOG_FAILED', message: /EIO.*start the node again$/ });
});

t.test('a step of a start is repeated, but not after a failed sync', async (t) => {
  const errors = ['EMFILE: too many open files, open', 'EIO: i/o error, scandir', 'EIO: i/o error, fsync'];
  await t.rejects(
    outlastFault(() => Promise.reject(new Error(errors.shift()))),
    /fsync/,
  );
  t.match(startFailure(systemError('EMFILE', 'EMFILE: too many open files')), { message: /ulimit -n/ });
});
