// @shares-process
import t from '../../support/tap.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { readFully, replaceSmallFile, writeFully } from '../../../lib/log/disk/disk.ts';
import fc from '../../support/fast-check.ts';
import { randomFrom } from '../../support/random.ts';

function make(): MemoryDisk {
  const disk = new MemoryDisk();
  disk.mkdir('/d');
  return disk;
}

t.test('synced data survives every crash, other data may be lost', async (t) => {
  const fates = new Set<string>();
  for (let seed = 0; seed < 200; seed++) {
    const disk = make();
    const fd = disk.open('/d/a', 'create');
    disk.write(fd, [new Uint8Array(1024).fill(1)], 0);
    disk.datasync(fd);
    disk.syncDirectory('/d');
    disk.write(fd, [new Uint8Array(1024).fill(2)], 512);
    disk.crash(randomFrom(seed));
    const content = disk.content('/d/a');
    t.ok(content.subarray(0, 512).every((byte) => byte === 1));
    t.ok(
      content.subarray(512, 1024).every((byte) => byte === content[512]),
      'a sector is whole',
    );
    fates.add(`${content.length}:${content[512] ?? -1}:${content[1024] ?? -1}`);
    t.throws(() => disk.size(fd), { code: 'EBADF' });
  }
  t.strictSame([...fates].sort(), ['1024:1:-1', '1024:2:-1', '1536:1:2', '1536:2:2']);
});

t.test('names that were not synced may be lost, in order', async (t) => {
  const found = new Set<string>();
  for (let seed = 0; seed < 200; seed++) {
    const disk = make();
    disk.close(disk.open('/d/a', 'create'));
    disk.syncDirectory('/d');
    disk.rename('/d/a', '/d/b');
    disk.close(disk.open('/d/c', 'create'));
    disk.unlink('/d/b');
    disk.crash(randomFrom(seed));
    found.add(disk.files().join(' '));
  }
  t.strictSame([...found].sort(), ['/d/a', '/d/b', '/d/b /d/c', '/d/c']);
});

t.test('replacing a small file leaves the old one or the new one', async (t) => {
  const found = new Set<string>();
  for (let seed = 0; seed < 400; seed++) {
    const disk = make();
    replaceSmallFile(disk, '/d', 'x', Buffer.from('old'));
    const choose = randomFrom(seed);
    let calls = choose(12);
    disk.onCall = () => {
      if (calls-- <= 0) throw new Error('crash');
      return undefined;
    };
    try {
      replaceSmallFile(disk, '/d', 'x', Buffer.from('new!'));
    } catch {
      // The crash.
    }
    disk.onCall = null;
    disk.crash(choose);
    found.add(Buffer.from(disk.content('/d/x')).toString());
  }
  t.strictSame([...found].sort(), ['new!', 'old']);
});

t.test('partial writes and reads are completed', async (t) => {
  const parts = fc.array(fc.uint8Array({ maxLength: 40 }), { minLength: 1, maxLength: 6 });
  await fc.assert(
    fc.property(parts, fc.integer({ min: 1, max: 9 }), (buffers, limit) => {
      const disk = make();
      disk.onCall = () => limit;
      const fd = disk.open('/d/a', 'create');
      const whole = Buffer.concat(buffers);
      if (writeFully(disk, fd, buffers, 3) !== whole.length) return false;
      const back = Buffer.alloc(whole.length);
      if (readFully(disk, fd, back, 0, whole.length, 3) !== whole.length) return false;
      return back.equals(whole);
    }),
  );
  t.pass();
});

t.test('the errors have the codes of a real file system', async (t) => {
  const disk = make();
  t.throws(() => disk.open('/d/none', 'read'), { code: 'ENOENT' });
  t.throws(() => disk.open('/none/a', 'create'), { code: 'ENOENT' });
  disk.close(disk.open('/d/a', 'create'));
  t.throws(() => disk.open('/d/a', 'create'), { code: 'EEXIST' });
  t.throws(() => disk.readdir('/none'), { code: 'ENOENT' });
  t.throws(() => disk.unlink('/d/b'), { code: 'ENOENT' });
  t.throws(() => disk.rename('/d/b', '/d/c'), { code: 'ENOENT' });
});
