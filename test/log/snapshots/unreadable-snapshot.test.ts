// @shares-process
import t from '../../support/tap.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { SnapshotFiles } from '../../../lib/log/snapshots/snapshot-files.ts';
import { config, entry, open, writeOf } from '../support/log-model.ts';

/** A log with entries 1 to 4, and a snapshot at `index` that has rotted and has no parity. */
function withRottenSnapshot(index: number): MemoryDisk {
  const disk = new MemoryDisk();
  const { engine } = open(disk);
  engine.write([
    writeOf(
      1,
      [1, 2, 3, 4].map((i) => entry(i, 1, i)),
      { term: 1, vote: 2 },
    ),
  ]);
  engine.sync();
  const files = new SnapshotFiles(disk, '/d/snapshots', 7, null);
  const handle = files.create({ index, term: 1, config, configIndex: 0 });
  files.write(handle, Buffer.from('what the machine holds'));
  files.commit(handle);
  engine.close();
  const name = disk.files().find((path) => path.startsWith('/d/snapshots/'))!;
  disk.unlink(`${name}.parity`);
  disk.corrupt(name, disk.content(name).length >> 1, 1);
  return disk;
}

t.test('a rotten snapshot is not needed if the log contains its entries', async (t) => {
  const { recovery } = open(withRottenSnapshot(4));
  t.match(recovery, { damage: null, snapshot: null, lastIndex: 4 });
});

t.test('a rotten snapshot with entries that are not in the log counts as a loss', async (t) => {
  // Received from a leader and acknowledged; the log was about to be restarted behind it.
  const { recovery } = open(withRottenSnapshot(6));
  t.match(recovery.damage, { file: /snapshots/ });
});

t.test('page files are kept while the snapshot that may name them is missing', async (t) => {
  const page = '/d/pages/1.pages';
  const keepsPage = (index: number | null, hasLog = true): boolean => {
    const disk = new MemoryDisk();
    const { engine } = open(disk);
    for (let i = 1; i <= 24; i++)
      engine.write([writeOf(i, [entry(i, 1, i, 60)], i === 1 ? { term: 1, vote: 0 } : null)]);
    engine.sync();
    while (engine.compact(20));
    engine.close();
    const files = new SnapshotFiles(disk, '/d/snapshots', 7, null);
    if (index !== null) files.commit(files.create({ index, term: 1, config, configIndex: 0 }));
    if (!hasLog) for (const name of disk.readdir('/d/log')) disk.unlink(`/d/log/${name}`);
    disk.mkdir('/d/pages');
    disk.close(disk.open(page, 'create'));
    const { doubtfulPages = [] } = open(disk).recovery;
    t.equal(doubtfulPages.includes(1), disk.exists(page));
    return disk.exists(page);
  };
  t.ok(keepsPage(null), 'no snapshot');
  t.ok(keepsPage(1), 'only an older one');
  t.ok(keepsPage(null, false), 'no log either');
  t.notOk(keepsPage(20), 'garbage');
});
