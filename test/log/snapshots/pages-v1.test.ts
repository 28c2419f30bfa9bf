// @shares-process
// A snapshot by reference as the first version wrote it. The layout of pages, tables and records is part of that format.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { gunzipSync } from 'node:zlib';
import t from '../../support/tap.ts';
import { MapOp } from '../../../lib/data/maps/operations.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { withFile } from '../../../lib/log/disk/disk.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { contentOfFile } from '../../../lib/log/snapshots/snapshot-file.ts';
import { inspectSnapshots, SnapshotFiles } from '../../../lib/log/snapshots/snapshot-files.ts';
import { PagedReplica } from '../../bytes/paging/paged-replica.ts';
import { applyOne, ask } from '../../machine/support/run-machine.ts';
import { Random } from '../../support/random.ts';
import { root } from '../../support/root.ts';
import { KEYS, valueOf } from '../support/page-fixture.ts';

function fixture(): MemoryDisk {
  const packed = readFileSync(path.join(root, 'test', 'fixtures', 'pages-v1.json.gz'));
  const disk = new MemoryDisk();
  for (const [name, bytes] of Object.entries(
    JSON.parse(gunzipSync(packed).toString()) as Record<string, string>,
  )) {
    disk.mkdir(path.posix.dirname(name));
    withFile(disk, disk.open(name, 'create'), (fd) => disk.write(fd, [Buffer.from(bytes, 'base64')], 0));
  }
  return disk;
}

const problemOf = (disk: MemoryDisk): string | null =>
  inspectSnapshots(disk, 'data/snapshots', 0)[0]!.problem;

t.test('it opens, and its data can be read and changed', async (t) => {
  const disk = fixture();
  t.equal(problemOf(disk), null);
  const replica = new PagedReplica(disk, 1 << 20, new Random(1));
  t.equal(await replica.finish(replica.open()), KEYS + 1);
  const { state } = replica;
  for (let n = KEYS - 1; n >= 0; n--) {
    assert.ok(valueOf(n).equals(applyOne(state, { body: [StackOp.pop, 's'] }).value as Buffer), `item ${n}`);
    const [, , value] = ask(state.machine, [MapOp.get, 'm', `${n}`]).value as Buffer[];
    assert.ok(valueOf(n).equals(value!), `value ${n}`);
    applyOne(state, { body: [MapOp.delete, 'm', `${n}`] });
  }
  t.equal(ask(state.machine, [MapOp.get, 'm', '7']).value, null);
});

t.test('inspect notices a changed header or slab, and a file that is missing or cut short', async (t) => {
  const { number } = inspectSnapshots(fixture(), 'data/snapshots', 0)[0]!.snapshot!.pages![0]!;
  const name = `data/pages/${number}.pages`;
  for (const offset of [0, 4, 8, 12, 15, 16, 2000]) {
    const disk = fixture();
    disk.corrupt(name, offset, 64);
    t.match(problemOf(disk), /\.pages: the record at \d+ does not verify/, `byte ${offset}`);
  }
  const disk = fixture();
  withFile(disk, disk.open(name, 'write'), (fd) => disk.truncate(fd, disk.size(fd) - 32));
  t.match(problemOf(disk), /missing or cut short/);
  disk.unlink(name);
  t.match(problemOf(disk), /missing or cut short/);
});

t.test('a copy of a snapshot with a damaged page file lacks only what the bad record held', async (t) => {
  const disk = fixture();
  const hasValue = (name: string): number =>
    Buffer.from(disk.content(name)).indexOf(valueOf(7).subarray(0, 100_000));
  const name = disk.files().findLast((each) => hasValue(each) >= 0)!;
  disk.corrupt(name, hasValue(name), 1);
  const { file, snapshot, damagedPages } = inspectSnapshots(disk, 'data/snapshots', 0)[0]!;
  t.match(damagedPages, [{ path: name }]);
  const damagedSlots = damagedPages.map(({ slot }) => slot);
  const copy = new MemoryDisk();
  copy.mkdir('data/snapshots');
  const files = new SnapshotFiles(copy, 'data/snapshots', 0, null);
  const handle = files.create(snapshot!.meta, {
    afterBytes: snapshot!.sizeBytes,
    pages: snapshot!.pages!,
    damagedSlots,
  });
  for (const piece of contentOfFile(disk, file, damagedSlots)) files.write(handle, piece);
  files.commit(handle);
  const replica = new PagedReplica(copy, 0, new Random(1));
  await replica.finish(replica.open());
  const get = (n: number): Buffer =>
    (ask(replica.state.machine, [MapOp.get, 'm', `${n}`]).value as Buffer[])[2]!;
  t.throws(() => get(7), { code: 'LOG_DAMAGED' });
  for (let n = 0; n < KEYS; n++) assert.ok(n === 7 || valueOf(n).equals(get(n)), `value ${n}`);
});

t.test('a start removes no page file while the snapshot that may name it cannot be read', async (t) => {
  const disk = fixture();
  const pages = (): string[] => disk.files().filter((name) => name.endsWith('.pages'));
  const before = pages();
  disk.corrupt(
    disk.files().find((name) => name.endsWith('.snap'))!,
    300,
    1,
  );
  t.not(new PagedReplica(disk, 0, new Random(1)).damage, null);
  t.strictSame(pages(), before);
});
