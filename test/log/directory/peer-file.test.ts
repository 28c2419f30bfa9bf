// @shares-process
import t from '../../support/tap.ts';
import { attempt } from '../../../lib/log/disk/disk-error.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { PeerFile } from '../../../lib/log/directory/peer-file.ts';
import { failFiles } from '../../support/fail-files.ts';

function emptyDisk(): MemoryDisk {
  const disk = new MemoryDisk();
  disk.mkdir('data');
  return disk;
}

t.test('a remembered peer survives a crash, whatever the disk loses', async (t) => {
  const disk = emptyDisk();
  const file = new PeerFile(disk, 'data');
  t.equal(file.incarnationOf(2), undefined);
  file.remember(2, 'two');
  file.remember(10, 'ten');
  disk.crash(() => 0);
  const again = new PeerFile(disk, 'data');
  t.equal(again.incarnationOf(2), 'two');
  t.equal(again.incarnationOf(10), 'ten');
  t.equal(again.incarnationOf(3), undefined);
});

t.test('a crash or an error at any call leaves the old file or the complete new one', async (t) => {
  for (let fatal = 0; ; fatal++) {
    const disk = emptyDisk();
    new PeerFile(disk, 'data').remember(1, 'one');
    const file = new PeerFile(disk, 'data');
    let calls = 0;
    disk.onCall = () => {
      if (calls++ === fatal) throw Object.assign(new Error('no more'), { code: 'EIO' });
      return undefined;
    };
    let failed = false;
    try {
      file.remember(2, 'two');
    } catch {
      failed = true;
    }
    disk.onCall = null;
    t.equal(file.incarnationOf(2), failed ? undefined : 'two', 'nobody is trusted who is not on disk');
    disk.crash((below) => below - 1);
    const again = new PeerFile(disk, 'data');
    t.equal(again.incarnationOf(1), 'one');
    if (!failed) {
      t.equal(again.incarnationOf(2), 'two');
      break;
    }
  }
});

t.test('a damaged file is detected', async (t) => {
  const disk = emptyDisk();
  new PeerFile(disk, 'data').remember(2, 'two');
  const fd = disk.open('data/peers', 'write');
  disk.write(fd, [Uint8Array.of(0x20)], 5);
  disk.close(fd);
  t.equal(new PeerFile(disk, 'data').incarnationOf(2), 'two', 'its parity makes up for it');
  disk.unlink('data/peers.parity');
  const rotten = new PeerFile(disk, 'data');
  t.match(rotten.damage, /data\/peers does not verify/);
  t.equal(rotten.incarnationOf(2), undefined, 'nothing of it is believed');
  rotten.remember(3, 'three');
  const repaired = new PeerFile(disk, 'data');
  t.equal(repaired.damage, null);
  t.equal(repaired.incarnationOf(3), 'three');
});

t.test('a number is assigned to one directory permanently', async (t) => {
  const disk = emptyDisk();
  const file = new PeerFile(disk, 'data');
  file.remember(2, 'two');
  t.equal(file.highestGiven, 0);
  t.ok(file.give(4, 'a'));
  t.ok(file.give(4, 'a'), 'asked again');
  t.notOk(file.give(4, 'b'));
  disk.crash(() => 0);
  const again = new PeerFile(disk, 'data');
  t.notOk(again.give(4, 'b'));
  t.equal(again.highestGiven, 4);
  t.equal(again.incarnationOf(2), 'two');
  t.equal(again.incarnationOf(4), undefined, 'it has not been met');
});

t.test('only the latest assigned numbers are stored, and lower ones count as assigned', async (t) => {
  const file = new PeerFile(emptyDisk(), 'data');
  for (let id = 4; id < 104; id++) t.ok(file.give(id, `data-${id}`));
  t.notOk(file.give(4, 'another'));
  t.notOk(file.give(4, 'data-4'), 'forgotten, and not given twice');
  t.ok(file.give(103, 'data-103'));
  t.equal(file.highestGiven, 103);
});

t.test(
  'an unreadable file outlasts a crash at any step of its replacement, and is merged later',
  async (t) => {
    for (let fatal = 0, isDone = false; !isDone; fatal++) {
      const disk = emptyDisk();
      const first = new PeerFile(disk, 'data');
      first.remember(2, 'two');
      first.give(4, 'a');
      failFiles(disk, new Set(disk.files()), 'read', 'EIO');
      const file = new PeerFile(disk, 'data');
      t.ok(file.suspendWrites());
      file.remember(2, 'empty');
      file.remember(3, 'three');
      t.strictSame(new PeerFile(disk.fork(), 'data').known, [[2, 'two']]);
      let calls = 0;
      disk.onCall = () => {
        if (calls++ >= fatal) throw new Error('the power is gone');
        return undefined;
      };
      isDone = attempt(() => file.resumeWrites()) !== null;
      disk.onCall = null;
      disk.crash((below) => below - 1);
      const second = new PeerFile(disk, 'data');
      if (second.suspendWrites()) second.resumeWrites();
      new PeerFile(disk, 'data').mergeUnread(disk);
      const last = new PeerFile(disk, 'data');
      t.strictSame([last.incarnationOf(2), last.highestGiven], ['two', 4], `after call ${fatal}`);
      if (isDone)
        t.strictSame([last.incarnationOf(3), disk.files()], ['three', ['data/peers', 'data/peers.parity']]);
    }
  },
);

t.test('the unreadable parity of a damaged file is kept', async (t) => {
  const disk = emptyDisk();
  new PeerFile(disk, 'data').remember(2, 'two');
  disk.corrupt('data/peers', 5, 1);
  failFiles(disk, new Set(['data/peers.parity']), 'read', 'EIO');
  new PeerFile(disk, 'data').remember(3, 'three');
  const file = new PeerFile(disk, 'data');
  file.mergeUnread(disk);
  t.equal(file.incarnationOf(2), undefined);
  disk.onCall = null;
  file.mergeUnread(disk);
  t.equal(file.incarnationOf(2), 'two');
});
