// @shares-process
import fs from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import type { Test } from 'tap';
import { writeFully } from '../../../lib/log/disk/disk.ts';
import { honoursOpenFlags, spaceOf } from '../../../lib/log/disk/file-system.ts';
import { NodeDisk } from '../../../lib/log/disk/node-disk.ts';
import { mountFuse, noFuse } from '../../support/fuse/mount-fuse.ts';
import { testDir } from '../../support/test-dir.ts';
import { peerFrame } from '../../../protocol/peer/peer-frame.ts';
import { decodeReport, encodeReport } from '../../../protocol/peer/peer-report.ts';

const FUSE = 0x65735546;
const OVERLAY = 0x794c7630;

t.test('NodeDisk keeps its guarantees on a file system that ignores O_DSYNC', { skip: noFuse }, async (t) => {
  const mount = await mountFuse(t, { totalBytes: 8 << 20 });
  if (mount === null) {
    t.comment('this machine does not let a file system be mounted');
    return;
  }
  const file = path.join(mount.path, 'log');
  const disk = new NodeDisk();

  t.test('synced data survives a power cut even if O_DSYNC is ignored', async (t) => {
    const plain = fs.openSync(
      `${file}.plain`,
      fs.constants.O_RDWR | fs.constants.O_CREAT | fs.constants.O_DSYNC,
    );
    fs.writeSync(plain, 'answered');
    fs.closeSync(plain);
    const fd = disk.openDirect(file, 'create', true);
    disk.write(fd, [Buffer.from('one ')], 0);
    disk.datasync(fd);
    // This one does not make the file longer.
    disk.write(fd, [Buffer.from('two!')], 0);
    disk.datasync(fd);
    mount.cutPower();
    t.equal(fs.readFileSync(`${file}.plain`, 'utf8'), '', 'it is ignored here');
    t.match(fs.readFileSync(file, 'utf8'), /^two!/);
    disk.close(fd);
  });

  t.test('free space is the space that this process can use', async (t) => {
    const { freeBytes, totalBytes } = disk.space(mount.path);
    t.equal(totalBytes, 8 << 20);
    t.ok(freeBytes > 7 << 20 && freeBytes <= 8 << 20);
    const fd = disk.open(`${file}.large`, 'create');
    t.equal(disk.write(fd, [Buffer.alloc(6 << 20)], 0), 6 << 20);
    t.ok(disk.space(mount.path).freeBytes <= 2 << 20);
    t.throws(() => writeFully(disk, fd, [Buffer.alloc(4 << 20)], 6 << 20), {
      code: 'ENOSPC',
      message: `ENOSPC: no space left on device, write '${file}.large'`,
    });
    disk.close(fd);
  });

  t.test('a directory that cannot be synced is reported once, and is not an error', async (t) => {
    const told: unknown[] = [];
    disk.onUnsynced = (...args) => told.push(args);
    disk.mkdir(path.join(mount.path, 'a', 'b'));
    disk.syncDirectory(mount.path);
    disk.syncDirectory(mount.path);
    t.match(told, [[mount.path, { message: `EINVAL: invalid argument, fsync '${mount.path}'` }]]);
  });
});

t.test(
  'if the disk of a directory fails, the error names the directory',
  { skip: process.platform === 'win32' && 'Windows syncs no directories' },
  async (t) => {
    const directory = testDir(t);
    const { fsyncSync } = fs;
    t.teardown(() => (fs.fsyncSync = fsyncSync));
    fs.fsyncSync = () => {
      throw Object.assign(new Error('EIO: i/o error, fsync'), { code: 'EIO', syscall: 'fsync' });
    };
    const expected = { code: 'EIO', message: `EIO: i/o error, fsync '${directory}'` };
    t.throws(() => new NodeDisk().syncDirectory(directory), expected);
    t.throws(() => new NodeDisk().mkdir(path.join(directory, 'a')), expected);
  },
);

/** Has statfs say `type` of some paths. */
function pretend(t: Test, says: (directory: string) => Partial<fs.StatsFs> | Error): void {
  const { statfsSync } = fs;
  t.teardown(() => (fs.statfsSync = statfsSync));
  fs.statfsSync = ((directory: string) => {
    const said = says(directory);
    if (said instanceof Error) throw said;
    return said;
  }) as typeof fs.statfsSync;
}

t.test('an overlay is judged by its upper layer', { skip: process.platform !== 'linux' }, async (t) => {
  const directory = testDir(t);
  const { readFileSync } = fs;
  t.teardown(() => (fs.readFileSync = readFileSync));
  const mounts = [
    '27 1 254:0 / / rw,relatime - ext4 /dev/vda rw',
    `48 27 0:41 / ${directory} rw,relatime shared:1 - overlay overlay rw,lowerdir=/a:/b,upperdir=/upper\\040dir,workdir=/w`,
    '49 27 0:42 / /elsewhere rw,relatime - overlay overlay rw,lowerdir=/a,upperdir=/other,workdir=/w',
  ];
  fs.readFileSync = (() => mounts.join('\n')) as unknown as typeof readFileSync;
  let below: Partial<fs.StatsFs> | Error = { type: 0xef53 };
  pretend(t, (asked) => (asked === '/upper dir' ? below : { type: OVERLAY }));
  t.equal(honoursOpenFlags(directory), true, 'ext4');
  below = { type: FUSE };
  t.equal(honoursOpenFlags(directory), false, 'FUSE');
  below = Object.assign(new Error('ENOENT'), { code: 'ENOENT' });
  t.equal(honoursOpenFlags(directory), true, 'a container does not see it');
  mounts.length = 1;
  t.equal(honoursOpenFlags(directory), false, 'nothing says what lies below');
});

t.test('blocks are counted with their actual size', { skip: process.platform !== 'linux' }, async (t) => {
  const directory = testDir(t);
  pretend(t, () => ({ type: FUSE, bsize: 1 << 20, frsize: 512, blocks: 1000, bavail: 500 }));
  t.strictSame(spaceOf(directory), { freeBytes: 500 * 512, totalBytes: 1000 * 512 });
});

t.test('the space of a file system without a limit can be reported to other nodes', async (t) => {
  const directory = testDir(t);
  pretend(t, () => ({ type: 0x6969, bsize: 1 << 20, frsize: 1 << 20, blocks: 2 ** 43, bavail: 2 ** 43 }));
  const { freeBytes } = spaceOf(directory);
  const room = { volumeId: 0, diskRefusesCaches: false, memoryRefusesCaches: false };
  const report = {
    low: false,
    unwell: false,
    quarantined: false,
    freeBytes,
    checkIndex: 0,
    answersHash: 0,
    room,
  };
  const [frame] = peerFrame(encodeReport, report);
  t.equal(decodeReport(frame!, 0, frame!.length).freeBytes, Number.MAX_SAFE_INTEGER);
});
