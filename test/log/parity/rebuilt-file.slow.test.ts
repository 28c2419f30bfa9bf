// @shares-process
import { randomBytes } from 'node:crypto';
import t from '../../support/tap.ts';
import { PeerFile } from '../../../lib/log/directory/peer-file.ts';
import { systemError } from '../../../lib/log/disk/disk-error.ts';
import { withFile } from '../../../lib/log/disk/disk.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { hasDamagedParity } from '../../../lib/log/parity/parity-file.ts';
import { contentOfFile } from '../../../lib/log/snapshots/snapshot-file.ts';
import {
  inspectSnapshots,
  recoverSnapshots,
  SnapshotFiles,
} from '../../../lib/log/snapshots/snapshot-files.ts';
import { config } from '../support/log-model.ts';

const DIR = '/d/snapshots';
const MIB = 1 << 20;

class Stored {
  readonly disk = new MemoryDisk();
  readonly content: Buffer;
  readonly path: string;
  readonly parity: string;
  readonly whole: Buffer;

  /** Unless `isCopied`, the disk has space only for parity of sixteen rows. */
  constructor(bytes: number, isCopied = bytes < MIB) {
    this.disk.mkdir(DIR);
    if (!isCopied) this.disk.capacityBytes = 4.5 * bytes;
    this.content = this.commit(randomBytes(bytes));
    [this.path, this.parity] = this.disk.files().sort() as [string, string];
    this.whole = Buffer.from(this.disk.content(this.path));
  }

  get isWhole(): boolean {
    return this.whole.equals(this.disk.content(this.path)) && !hasDamagedParity(this.disk, this.path);
  }

  commit(content: Buffer): Buffer {
    const files = new SnapshotFiles(this.disk, DIR, 0, null);
    const handle = files.create({ index: 5, term: 1, config, configIndex: 0 });
    files.write(handle, content);
    files.commit(handle);
    return content;
  }

  overwrite(position: number, bytes: Uint8Array, path = this.path): void {
    withFile(this.disk, this.disk.open(path, 'write'), (fd) => this.disk.write(fd, [bytes], position));
  }

  cut(bytes: number): void {
    withFile(this.disk, this.disk.open(this.path, 'write'), (fd) => this.disk.truncate(fd, bytes));
  }
}

const HARMS: readonly (readonly [name: string, bytes: number, harm: (stored: Stored) => unknown])[] = [
  ['a small file is emptied', 5000, (s) => s.cut(0)],
  ['it has grown', 5000, (s) => s.overwrite(s.whole.length, randomBytes(9000))],
  ['its header is zeros', 2.5 * MIB, (s) => s.overwrite(0, Buffer.alloc(4096))],
  ['its end is missing', 2.5 * MIB, (s) => s.cut(2 * MIB)],
  ['almost 1 MiB is garbage', 2.5 * MIB, (s) => s.overwrite(777_777, randomBytes(MIB - 8192))],
  [
    'bits flip in blocks that share their parity, and in that',
    2.5 * MIB,
    (s) => {
      for (const at of [100, MIB + 900, 2 * MIB + 3000]) s.disk.corrupt(s.path, at, 4);
      s.disk.corrupt(s.parity, s.disk.content(s.parity).length - MIB + 2000, 1);
    },
  ],
  [
    'the header of the parity is damaged too',
    5000,
    (s) => {
      s.disk.corrupt(s.path, 300, 1);
      s.disk.corrupt(s.parity, 17, 1);
    },
  ],
  [
    'each stripe loses a sector at the same place',
    17 * MIB,
    (s) => [8192, 16 * MIB + 8192].map((at) => s.overwrite(at, Buffer.alloc(4096))),
  ],
];

for (const [name, bytes, harm] of HARMS)
  t.test(`a snapshot is repaired from its parity: ${name}`, async (t) => {
    const stored = new Stored(bytes);
    const { disk, path } = stored;
    harm(stored);
    t.match(inspectSnapshots(disk, DIR, 0), [{ problem: null, isMended: true }]);
    t.ok(stored.content.equals(Buffer.concat([...contentOfFile(disk, path)])));
    t.notOk(stored.isWhole, 'reading changes nothing');
    t.equal(recoverSnapshots(disk, DIR, 0).repaired, path);
    t.ok(stored.isWhole);
  });

t.test('a snapshot that has a copy is repaired whatever is left of it', async (t) => {
  const stored = new Stored(2.5 * MIB, true);
  for (const harm of [() => stored.cut(100_000), () => stored.disk.unlink(stored.path)]) {
    harm();
    t.equal(recoverSnapshots(stored.disk, DIR, 0).repaired, stored.path);
    t.ok(stored.isWhole);
  }
});

t.test('a sector that the disk cannot read is rebuilt', async (t) => {
  const { disk, path, content } = new Stored(2.5 * MIB);
  const read = disk.read.bind(disk);
  const size = disk.content(path).length;
  disk.read = (fd, into, offset, length, position) => {
    if (disk.size(fd) === size && position < 2 * MIB + 4096 && position + length > 2 * MIB)
      throw systemError('EIO', 'a bad sector');
    return read(fd, into, offset, length, position);
  };
  t.equal(recoverSnapshots(disk, DIR, 0).repaired, path);
  t.ok(content.equals(Buffer.concat([...contentOfFile(disk, path)])));
});

t.test('damage beyond the parity is reported, and nothing is overwritten', async (t) => {
  const stored = new Stored(2.5 * MIB);
  for (const at of [8192, MIB + 8192]) stored.overwrite(at, Buffer.alloc(4096));
  stored.disk.corrupt(stored.path, 50_000, 1);
  const before = Buffer.from(stored.disk.content(stored.path));
  t.match(recoverSnapshots(stored.disk, DIR, 0), { latest: null, unreadable: { length: 1 } });
  t.ok(before.equals(stored.disk.content(stored.path)));
});

t.test('a start renews parity that is missing, damaged, or of another snapshot with that name', async (t) => {
  const stored = new Stored(5000);
  const { disk, parity } = stored;
  const good = Buffer.from(disk.content(parity));
  const other = new Stored(5000).disk.content(parity);
  for (const harm of [
    () => disk.unlink(parity),
    () => disk.corrupt(parity, 3000, 1),
    () => stored.overwrite(0, other, parity),
  ]) {
    harm();
    t.equal(recoverSnapshots(disk, DIR, 0).repaired, undefined);
    t.ok(good.equals(disk.content(parity)) && stored.isWhole);
  }
});

t.test('without space for parity, a snapshot counts, and that of its predecessor is gone', async (t) => {
  const stored = new Stored(5000);
  stored.disk.capacityBytes = 18_000;
  const content = stored.commit(randomBytes(5000));
  t.strictSame(stored.disk.files(), [stored.path]);
  t.ok(content.equals(Buffer.concat([...contentOfFile(stored.disk, stored.path)])));
});

t.test('parity that an earlier version has left restores no predecessor', async (t) => {
  const stored = new Stored(5000);
  const { disk, path, parity } = stored;
  disk.mkdir('/d');
  const peers = new PeerFile(disk, '/d');
  peers.remember(2, 'two');
  const stale = [parity, '/d/peers.parity'].map((file) => [file, Buffer.from(disk.content(file))] as const);
  stored.commit(randomBytes(5000));
  peers.remember(3, 'three');
  for (const [file, bytes] of stale) stored.overwrite(0, bytes, file);
  for (const file of [path, '/d/peers']) disk.corrupt(file, file === path ? 3000 : 5, 1);
  t.equal(recoverSnapshots(disk, DIR, 0).latest, null);
  t.not(new PeerFile(disk, '/d').damage, null);
});

t.test('parity is made up for when there is space, but not for a file that has rotted since', async (t) => {
  const stored = new Stored(5000);
  const { disk, path, parity } = stored;
  disk.unlink(parity);
  disk.capacityBytes = 18_000;
  const { latest } = recoverSnapshots(disk, DIR, 0);
  t.match(latest?.parityFault, /bytes of the disk are free/);
  const files = new SnapshotFiles(disk, DIR, 0, latest);
  disk.capacityBytes = Infinity;
  disk.corrupt(path, 3000, 1);
  t.type(files.addParity(), 'string');
  t.notOk(disk.exists(parity));
  disk.corrupt(path, 3000, 1);
  t.equal(files.addParity(), null);
  t.ok(disk.exists(parity) && stored.isWhole);
});

t.test(
  'a snapshot of which only the parity is left is named, and not created, by an inspection',
  async (t) => {
    const { disk, path, parity } = new Stored(5000);
    disk.unlink(path);
    t.match(inspectSnapshots(disk, DIR, 0), [
      { file: path, snapshot: null, problem: /is missing.*start the node/ },
    ]);
    t.strictSame(disk.files(), [parity]);
  },
);
