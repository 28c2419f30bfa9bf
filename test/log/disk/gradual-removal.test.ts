// @shares-process
import fs from 'node:fs';
import t, { type Test } from '../../support/tap.ts';
import { GradualRemoval } from '../../../lib/log/disk/gradual-removal.ts';
import { NodeDisk } from '../../../lib/log/disk/node-disk.ts';
import { testDir } from '../../support/test-dir.ts';

const MIB = 1 << 20;
const onLinux = { skip: process.platform !== 'linux' };

/** A file of 3 MiB, and a descriptor through which the test sees what is left of it. */
function setUp(t: Test, space = { freeBytes: 2 ** 40 }) {
  const path = `${testDir(t)}/large`;
  fs.writeFileSync(path, Buffer.alloc(3 * MIB, 1));
  const fd = fs.openSync(path, 'r');
  const disk = new NodeDisk();
  const removal = (disk.removal = new GradualRemoval(() => space.freeBytes));
  t.teardown(() => {
    removal.finish();
    fs.closeSync(fd);
  });
  return { disk, path, removal, size: () => fs.fstatSync(fd).size };
}

t.test('a file loses its name at once, and its space in steps', onLinux, async (t) => {
  const { disk, path, removal, size } = setUp(t);
  disk.unlink(path);
  t.notOk(disk.exists(path));
  const sizes = [size()];
  while (removal.dueMs < Infinity) {
    removal.step();
    sizes.push(size());
  }
  t.strictSame(sizes, [3 * MIB, 2 * MIB, MIB, 0]);
  t.throws(() => disk.unlink(path), { code: 'ENOENT' });
});

t.test('a file that has another name stays whole', onLinux, async (t) => {
  const { disk, path, removal, size } = setUp(t);
  fs.symlinkSync(path, `${path}.symbolic`);
  disk.unlink(`${path}.symbolic`);
  fs.linkSync(path, `${path}.backup`);
  disk.unlink(path);
  removal.step();
  t.strictSame([removal.bytes, removal.dueMs, size()], [0, Infinity, 3 * MIB]);
});

t.test('a disk that is short of space gets all of it at once', onLinux, async (t) => {
  const space = { freeBytes: 2 ** 40 };
  const { disk, path, removal } = setUp(t, space);
  disk.unlink(path);
  t.equal(removal.bytes, 3 * MIB);
  space.freeBytes = 100 * MIB;
  removal.step();
  t.equal(removal.bytes, 0);
  fs.writeFileSync(path, Buffer.alloc(2 * MIB));
  disk.unlink(path);
  t.strictSame([removal.bytes, removal.dueMs], [0, Infinity]);
});
