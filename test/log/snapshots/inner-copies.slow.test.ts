// @shares-process
// The second copies of inner pages, from the snapshot that writes them to the removal of their page file.
import assert from 'node:assert/strict';
import t from '../../support/tap.ts';
import { unlessLost } from '../../../lib/bytes/paging/bad-pages.ts';
import { MapOp } from '../../../lib/data/maps/operations.ts';
import { systemError } from '../../../lib/log/disk/disk-error.ts';
import { withFile } from '../../../lib/log/disk/disk.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import type { LogEngine } from '../../../lib/log/engine/log-engine.ts';
import { Scrubber } from '../../../lib/log/engine/scrubber.ts';
import { InnerCopies } from '../../../lib/log/pages/inner-copies.ts';
import { contentOfFile } from '../../../lib/log/snapshots/snapshot-file.ts';
import { inspectSnapshots, SnapshotFiles } from '../../../lib/log/snapshots/snapshot-files.ts';
import { supportedFeatures } from '../../../lib/machine/features.ts';
import { PagedReplica } from '../../bytes/paging/paged-replica.ts';
import { applyOne, ask } from '../../machine/support/run-machine.ts';
import { Random } from '../../support/random.ts';

const ENTRY_BYTES = 4128;
const NUMBERS = [...Array(400).keys()];
/** So long that the tree has several levels of inner pages. */
const keyOf = (n: number): string => String(1000 + n).padStart(500, '-');
const valueOf = (n: number): string => `<value ${n}>`;
const copiesIn = (disk: MemoryDisk): string[] => disk.files().filter((path) => path.endsWith('.inner'));
const pagesOf = (copies: string): string => copies.replace(/inner$/, 'pages');
const contents = (disk: MemoryDisk): Buffer[] =>
  copiesIn(disk)
    .map((path) => Buffer.from(disk.content(path)))
    .sort((a, b) => a.compare(b));

async function saved(disk = new MemoryDisk(), seed = 1): Promise<PagedReplica> {
  const replica = new PagedReplica(disk, 1 << 24, new Random(seed));
  const { state } = replica;
  state.applyConfig({ index: 1, timeMs: 0 }, supportedFeatures(state.machine));
  for (const n of NUMBERS) applyOne(state, { body: [MapOp.put, 'm', keyOf(n), valueOf(n)] });
  await replica.finish(replica.save());
  return replica;
}

async function unread(disk: MemoryDisk): Promise<number[]> {
  const replica = new PagedReplica(disk, 0, new Random(3));
  await replica.finish(replica.open());
  const { machine, pager } = replica.state;
  pager.isChanging = false;
  return NUMBERS.filter((n) => {
    const found = unlessLost(() => ask(machine, [MapOp.get, 'm', keyOf(n)]).value as unknown[]);
    if (Array.isArray(found)) assert.equal(found[2], valueOf(n));
    return !Array.isArray(found);
  });
}

function replace(disk: MemoryDisk, path: string, content: Uint8Array = Buffer.of()): MemoryDisk {
  disk.unlink(path);
  withFile(disk, disk.open(path, 'create'), (fd) => disk.write(fd, [content], 0));
  return disk;
}

function scrub(disk: MemoryDisk): void {
  const engine = {
    damage: null,
    image: { segments: [] },
    checkVotes: () => undefined,
    leave: assert.ifError,
  };
  const scrubber = new Scrubber(disk, engine as unknown as LogEngine, 'data/snapshots', assert.ifError);
  while (scrubber.rounds < 2) scrubber.step();
  scrubber.close();
}

const original = await saved();
const paths = copiesIn(original.disk);
const first = paths[0]!;

function valuesIn(path: string): number[] {
  const content = Buffer.from(original.disk.content(pagesOf(path)));
  return NUMBERS.filter((n) => content.includes(valueOf(n)));
}

/** Whether the loss of the first page file costs only its own values. */
async function isConfined(disk: MemoryDisk): Promise<boolean> {
  const own = valuesIn(first);
  return (await unread(replace(disk, pagesOf(first)))).every((n) => own.includes(n));
}

t.test(
  'a page file that is emptied, garbled or missing after a power cut costs only its leaves',
  async (t) => {
    t.ok(paths.length > 3);
    for (const path of paths.slice(0, 2))
      for (const content of [Buffer.of(), Buffer.alloc(64 << 10, 7), null]) {
        const disk = original.disk.fork();
        disk.crash(() => 0);
        if (content === null) disk.unlink(pagesOf(path));
        else replace(disk, pagesOf(path), content);
        t.strictSame(await unread(disk), valuesIn(path));
      }
    t.notOk(await isConfined(replace(original.disk.clone(), first)));
  },
);

t.test('a damaged file is sent and recovered with its inner pages', async (t) => {
  const disk = replace(original.disk.clone(), pagesOf(first));
  const { file, snapshot, damagedPages } = inspectSnapshots(disk, 'data/snapshots', 0)[0]!;
  const { meta, sizeBytes: afterBytes, pages = [] } = snapshot!;
  const damagedSlots = damagedPages.map(({ slot }) => slot);
  const copy = new MemoryDisk();
  copy.mkdir('data/snapshots');
  const files = new SnapshotFiles(copy, 'data/snapshots', 0, null);
  const handle = files.create(meta, { afterBytes, pages, damagedSlots });
  for (const piece of contentOfFile(disk, file, damagedSlots)) files.write(handle, piece);
  files.commit(handle);
  assert.deepEqual(contents(copy), contents(disk));
  t.strictSame(await unread(copy), valuesIn(first));
});

t.test('records are found and put back in pieces of any size', async () => {
  const file = original.state.pager.files!.byNumber.get(1)!;
  const whole = original.disk.content(pagesOf(first));
  for (const size of [31, 4111, 4112, 4113, 10_000]) {
    const disk = replace(original.disk.clone(), first);
    const from = new InnerCopies(original.disk, pagesOf(first), file);
    const to = new InnerCopies(disk, pagesOf(first), file);
    Array.from(from.load());
    for (let at = 0; at < whole.length; at += size) {
      const piece = new Uint8Array(Math.min(size, whole.length - at));
      from.repair(piece, at);
      to.add(piece, { pageBytes: 0, comingBytes: 0 });
    }
    assert.deepEqual(disk.content(first), original.disk.content(first));
  }
});

t.test('the scrubber makes up for copies that are missing, torn, damaged or of another file', async (t) => {
  const own = original.disk.content(first);
  const stale = (await saved(new MemoryDisk(), 2)).disk.content(first);
  for (const [content, moreBytes] of [
    [null, 0],
    [own.subarray(0, ENTRY_BYTES + 100), ENTRY_BYTES],
    [Buffer.from(own).fill(1, 0, 100), ENTRY_BYTES],
    [Buffer.from(own).fill(1, 100, 200), ENTRY_BYTES],
    [stale, stale.length],
  ] as const) {
    const disk = original.disk.clone();
    if (content === null) disk.unlink(first);
    else replace(disk, first, content);
    scrub(disk);
    scrub(disk);
    t.equal(disk.content(first).length, own.length + moreBytes);
    t.ok(await isConfined(disk));
  }
  t.notOk(await isConfined(replace(original.disk.clone(), first, stale)));
});

t.test('a copy that the disk cannot read hides no other', async (t) => {
  const disk = original.disk.clone();
  replace(disk, first, Buffer.concat([Buffer.alloc(ENTRY_BYTES), disk.content(first)]));
  const read = disk.read.bind(disk);
  disk.read = (fd, into, offset, length, position) => {
    disk.onCall = ({ operation, path }) => {
      if (operation === 'read' && path === first && position < 4096) throw systemError('EIO', 'EIO');
      return undefined;
    };
    return read(fd, into, offset, length, position);
  };
  t.ok(await isConfined(disk));
});

t.test('copies that cannot be written fail no snapshot', async (t) => {
  for (const [step, code] of [
    ['open', 'EMFILE'],
    ['write', 'ENOSPC'],
    ['datasync', 'EIO'],
  ] as const) {
    const disk = new MemoryDisk();
    disk.onCall = ({ operation, path }) => {
      if (operation === step && path.endsWith('.inner')) throw systemError(code, code);
      return undefined;
    };
    await t.resolves(saved(disk));
  }
});

t.test('copies take no space that a snapshot or a transfer needs', async (t) => {
  const { totalBytes, freeBytes } = original.disk.space();
  const capacityBytes = totalBytes - freeBytes - Buffer.concat(contents(original.disk)).length + 8192;
  const [own, other] = [0, 1].map(() => Object.assign(new MemoryDisk(), { capacityBytes }));
  await saved(own);
  const follower = new PagedReplica(other!, 1 << 24, new Random(2));
  await follower.finish(follower.fetch(original), original);
  scrub(own!);
  t.strictSame([...copiesIn(own!), ...copiesIn(other!)], []);
});

t.test('new files get their copies below the low mark, too', async (t) => {
  const { totalBytes, freeBytes } = original.disk.space();
  const disk = replace(original.disk.clone(), first);
  disk.capacityBytes = Math.floor(1.06 * (totalBytes - freeBytes));
  const copies = new InnerCopies(disk, pagesOf(first), original.state.pager.files!.byNumber.get(1)!);
  copies.add(disk.content(pagesOf(first)), { pageBytes: 0, comingBytes: 0 });
  t.strictSame(copiesIn(disk).sort(), copiesIn(original.disk).sort());
});

t.test('copies go with their page file, or at the next start', async (t) => {
  const replica = await saved();
  const { disk, state } = replica;
  for (const n of NUMBERS) applyOne(state, { body: [MapOp.delete, 'm', keyOf(n)] });
  await replica.finish(replica.save());
  await replica.settle();
  t.strictSame(copiesIn(disk), []);
  disk.close(disk.open(first, 'create'));
  t.strictSame(copiesIn(new PagedReplica(disk, 0, new Random(1)).disk), []);
});
