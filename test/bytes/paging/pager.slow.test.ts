// @shares-process
import t from '../../support/tap.ts';
import type { KeyedMap } from '../../../lib/bytes/keyed/keyed-map.ts';
import { writeMap } from '../../../lib/bytes/keyed/keyed-snapshot.ts';
import { KeyedStore } from '../../../lib/bytes/keyed/keyed-store.ts';
import { Pager } from '../../../lib/bytes/paging/pager.ts';
import { MAX_SLAB_BYTES, sizeClassOf, SLAB_BYTES } from '../../../lib/bytes/paging/slab-sizes.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { randomFrom } from '../../support/random.ts';
import { PagedDisk, SMALL_FILES } from './paged-disk.ts';

const KIB = 1024;
const keyOf = (n: number): Buffer => Buffer.from(String(n).padStart(8, '0'));

/** A map with a pager, which is maintained after each access as it is after each command. */
class Paged extends PagedDisk {
  readonly pager = new Pager();
  readonly store = new KeyedStore();
  readonly map: KeyedMap = this.store.map();

  constructor(budgetBytes: number) {
    super();
    this.pager.connect(this.device, SMALL_FILES);
    this.pager.budgetBytes = budgetBytes;
    this.pager.poisons = true;
    this.pager.keepOnly([this.store.pool]);
  }

  set(n: number, bytes = 1000): void {
    this.map.set(keyOf(n), 0, 8, Buffer.alloc(bytes, n), 0, bytes);
    this.pager.maintain();
  }

  fill(count: number): this {
    for (let n = 0; n < count; n++) this.set(n);
    this.settle(this.pager);
    return this;
  }

  holds(n: number, bytes = 1000): boolean {
    const out = new ByteWriter(bytes);
    this.map.get(out, keyOf(n));
    this.pager.maintain();
    return out.take().equals(Buffer.alloc(bytes, n));
  }

  delete(n: number): void {
    this.map.delete(keyOf(n));
    this.pager.maintain();
  }
}

const upTo = (count: number): number[] => Array.from({ length: count }, (_, n) => n);

t.test('a slab holds its bytes, and wastes at most a sixteenth or 63 bytes', async (t) => {
  const isWrong = (bytes: number): boolean => {
    const spare = SLAB_BYTES[sizeClassOf(bytes)]! - bytes;
    return !(spare >= 0 && spare <= Math.max(63, bytes / 16));
  };
  t.strictSame(
    upTo(MAX_SLAB_BYTES).filter((n) => isWrong(n + 1)),
    [],
  );
  t.ok(SLAB_BYTES.length < 255);
});

t.test('data that fits never touches the disk', async (t) => {
  const paged = new Paged(2048 * KIB).fill(1000);
  t.ok(upTo(1000).every((n) => paged.holds(n)));
  t.notOk(paged.disk.exists('data/pages'));
});

t.test('a backlog is written once, read in large pieces, and its files go with it', async (t) => {
  const paged = new Paged(512 * KIB).fill(6000);
  const { pager } = paged;
  t.ok(pager.memoryBytes < 3000 * KIB && pager.status.cacheBytes <= 512 * KIB);
  t.ok(pager.status.writtenBytes < 1.1 * 6000 * 1000, `${pager.status.writtenBytes} bytes written`);
  t.ok(paged.store.allocatedBytes >= paged.map.bytes, 'limits of queues rely on this');
  let whole = 0;
  for (let n = 0; n < 6000; paged.delete(n++)) whole += Number(paged.holds(n));
  t.equal(whole, 6000);
  t.ok(pager.status.reads < 6000 / 20, `${pager.status.reads} reads`);
  paged.settle(pager);
  t.equal(paged.bytes, 0);
});

t.test('removing long values reads none of them', async (t) => {
  const paged = new Paged(512 * KIB);
  for (let n = 0; n < 10; n++) paged.set(n, 600 * KIB);
  t.ok(paged.holds(3, 600 * KIB));
  const { misses } = paged.pager.status;
  for (let n = 0; n < 10; n++) paged.delete(n);
  t.ok(paged.pager.status.misses - misses <= 1, 'at most the leaf');
});

t.test('what is used often is mostly in memory, also during a scan of all the rest', async (t) => {
  const paged = new Paged(1024 * KIB).fill(4000);
  const hot = [5, 1500, 2900];
  const missesOfHot = (): number => {
    const { misses } = paged.pager.status;
    for (const n of hot) paged.holds(n);
    return paged.pager.status.misses - misses;
  };
  t.ok(missesOfHot() > 0);
  let misses = 0;
  for (let n = 4000; n < 8000; n++) {
    paged.set(n);
    if (n % 20 === 0) misses += missesOfHot();
  }
  t.ok(misses < 30, `${misses} misses in 600 reads`);
  const out = new ByteWriter(1000);
  const { cacheBytes } = paged.pager.status;
  for (const cursor = paged.map.cursor(); cursor.next(); out.clear()) cursor.entry.copyValue(out);
  t.ok(paged.pager.status.cacheBytes <= cacheBytes + 64 * KIB, 'one command can scan any amount');
});

t.test('space comes back automatically when values are replaced and removed at random', async (t) => {
  const random = randomFrom(3);
  const paged = new Paged(256 * KIB).fill(2000);
  let largest = 0;
  for (let i = 0; i < 6000; i++) {
    paged.set(random(2000));
    largest = Math.max(largest, paged.pager.status.fileBytes);
  }
  t.ok(largest < 2 * 2000 * 1100, `${largest} bytes of files at most`);
  for (let n = 0; n < 2000; n++) if (n % 10 !== 0) paged.delete(n);
  paged.settle(paged.pager);
  t.ok(paged.bytes < 600 * KIB, `${paged.bytes} bytes are left`);
  t.ok(upTo(200).every((n) => paged.holds(10 * n)));
});

t.test('a full disk loses nothing, holds up applying, and can be emptied', async (t) => {
  const paged = new Paged(256 * KIB);
  const { pager, disk } = paged;
  disk.capacityBytes = 1024 * KIB;
  let count = 0;
  for (; !pager.isFull || !pager.isBehind; count++) paged.set(count, 50_000);
  t.ok(pager.memoryBytes < 20 * 1024 * KIB);
  t.ok(upTo(count).every((n) => paged.holds(n, 50_000)));
  t.ok(pager.memoryBytes < 21 * 1024 * KIB, 'reads add nothing');
  for (let n = 0; n < count - 10; n++) paged.delete(n);
  pager.retry();
  paged.settle(pager);
  t.strictSame([pager.isFull, pager.isBehind, pager.status.cacheBytes <= 256 * KIB], [false, false, true]);
  t.ok(upTo(10).every((n) => paged.holds(count - 1 - n, 50_000)));
});

t.test('an open view retains what it can read, and not what comes and goes after it', async (t) => {
  const paged = new Paged(0).fill(100);
  const view = paged.store.view();
  for (let round = 0; round < 8; round++) paged.fill(100);
  t.ok(paged.pager.slabBytes < 250 * KIB, `${paged.pager.slabBytes} bytes`);
  view.release();
  t.ok(upTo(100).every((n) => paged.holds(n)));
});

t.test('a reader of a view gives way after each wait for the disk', async (t) => {
  const paged = new Paged(0).fill(600);
  const view = paged.store.view();
  let [most, reads] = [0, paged.pager.reads];
  const first = reads;
  for (const _ of writeMap(view.maps[0]!)) {
    most = Math.max(most, paged.pager.reads - reads);
    ({ reads } = paged.pager);
  }
  t.ok(reads - first > 20 && most <= 3, `${most} of ${reads - first} reads at once`);
});

t.test('a damaged byte is never served, wherever it is', async (t) => {
  const random = randomFrom(5);
  let noticed = 0;
  for (let round = 0; round < 30; round++) {
    const paged = new Paged(0).fill(60);
    const files = paged.disk.files();
    const path = files[random(files.length)]!;
    paged.disk.corrupt(path, random(paged.disk.content(path).length), 1 << random(8));
    try {
      t.ok(upTo(60).every((n) => paged.holds(n)));
    } catch (error) {
      t.match(error, { code: 'LOG_DAMAGED', message: /Page file \d+ is damaged/ });
      t.throws(() => paged.pager.maintain(), { code: 'LOG_DAMAGED' });
      noticed++;
    }
  }
  t.ok(noticed >= 5, `${noticed} were in use`);
});

t.test('a restore continues if a write has ended while it read the snapshot', async (t) => {
  const paged = new Paged(0);
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (let n = 0; !paged.pager.isBehind; n++) paged.set(n);
    paged.endJobs();
    yield keyOf(0);
  }
  t.notOk((await paged.during(paged.pager.paced(chunks()).next())).done);
});

t.test('a pool that was replaced is freed when its last view is closed', async (t) => {
  const paged = new Paged(128 * KIB).fill(1000);
  const view = paged.store.view();
  paged.pager.keepOnly([]);
  paged.settle(paged.pager);
  t.equal(view.maps[0]!.cursor().count(), 1000);
  view.release();
  paged.settle(paged.pager);
  t.strictSame([paged.bytes, paged.pager.status.cacheBytes, paged.pager.pinnedBytes], [0, 0, 0]);
});

t.test('small files are merged, because each start leaves one', async (t) => {
  const paged = new Paged(0);
  for (let n = 0; n < 100; n++) {
    paged.set(n);
    await paged.pager.restoring([], () => Promise.resolve());
    paged.settle(paged.pager);
  }
  t.ok(paged.disk.files().length < 90, `${paged.disk.files().length} files`);
  t.ok(upTo(100).every((n) => paged.holds(n)));
});

t.test('the table grows in steps that fit into the memory of a few chunks', async (t) => {
  const { pager, store } = new Paged(Infinity);
  const { pool } = store;
  let largestStep = 0;
  const slabs = Array.from({ length: 100_000 }, (_, n) => {
    const before = pager.tableBytes;
    const slab = pool.takeFitting(64);
    pool.view(slab).setUint32(pool.start(slab), n);
    largestStep = Math.max(largestStep, pager.tableBytes - before);
    return slab;
  });
  t.ok(largestStep <= 72 * KIB && pager.tableBytes < 1.1 * pager.pinnedBytes);
  t.ok(slabs.every((slab, n) => pool.view(slab).getUint32(pool.start(slab)) === n));
});

t.test('a cache that shrinks gives whole arenas back, and loses nothing', async (t) => {
  const paged = new Paged(50 * 1024 * KIB);
  const { pager } = paged;
  const discarded: number[] = [];
  pager.poisons = false;
  pager.memory.discard = (buffer) =>
    discarded.push(structuredClone(buffer, { transfer: [buffer] }).byteLength);
  const sizeOf = (n: number): number => (n % 2 === 0 ? 900 : 40_000 + 4000 * (n % 5));
  for (let n = 0; n < 800; n++) paged.set(n, sizeOf(n));
  t.ok(pager.memoryBytes > 48 * 1024 * KIB && paged.holds(799, sizeOf(799)));
  // The data would fit, but not the arena.
  pager.budgetBytes = 30 * 1024 * KIB;
  paged.settle(pager);
  t.strictSame(discarded, [33 * 1024 * KIB]);
  t.ok(pager.memoryBytes < 20 * 1024 * KIB && upTo(800).every((n) => paged.holds(n, sizeOf(n))));
});
