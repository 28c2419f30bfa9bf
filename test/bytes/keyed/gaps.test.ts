// @shares-process
// A backup of a state with lost pages restores to a state that lacks the same, and nothing else.
import { Readable } from 'node:stream';
import t from '../../support/tap.ts';
import { ChunkReader } from '../../../lib/bytes/chunk-reader.ts';
import { readMap, writeMap } from '../../../lib/bytes/keyed/keyed-snapshot.ts';
import { KeyedStore } from '../../../lib/bytes/keyed/keyed-store.ts';
import { unlessLost, UnreadablePage } from '../../../lib/bytes/paging/bad-pages.ts';
import { positionOf } from '../../../lib/bytes/paging/page-record.ts';
import { Pager } from '../../../lib/bytes/paging/pager.ts';
import { ViewReader } from '../../../lib/bytes/paging/view-reader.ts';
import { pageFilePath } from '../../../lib/log/pages/page-directory.ts';
import { ByteWriter, copyOf, viewOf } from '../../../protocol/byte-writer.ts';
import { randomFrom } from '../../support/random.ts';
import { PagedDisk, SMALL_FILES } from '../paging/paged-disk.ts';

const COUNT = 250;
/** Few fit into a page, so that the tree is high. */
const keyOf = (n: number): Buffer => Buffer.from(String(n).padStart(500, '0'));
const valueOf = (n: number): Buffer => Buffer.alloc(n % 3 === 0 ? 700 : 200, n);

class Replica extends PagedDisk {
  readonly pager = new Pager();
  readonly store = new KeyedStore();
  readonly map = this.store.map(4);

  constructor() {
    super();
    this.pager.connect(this.device, SMALL_FILES);
    this.pager.budgetBytes = 0;
    this.pager.poisons = true;
    this.pager.isChanging = false;
    this.pager.keepOnly([this.store.pool]);
  }

  /** For each key and between any two: its value, or that it is absent or lost. */
  answers(): string[] {
    return Array.from({ length: 2 * COUNT }, (_, n) => {
      const out = new ByteWriter(64);
      try {
        return this.map.get(out, keyOf(n)) ? `${out.take().equals(valueOf(n))}` : 'absent';
      } catch (error) {
        if (error instanceof UnreadablePage) return 'lost';
        throw error;
      }
    });
  }

  backup(): Uint8Array[] {
    const reader = (this.pager.reader = new ViewReader(this.pager.files!));
    const view = this.store.view();
    const chunks = Array.from(writeMap(view.maps[0]!), (chunk) => {
      if (reader.obstacle !== null) reader.obstacle.page.missing = { text: 'gone', isLost: true };
      reader.obstacle = null;
      return copyOf(chunk);
    });
    view.release();
    this.pager.reader = null;
    return chunks;
  }
}

for (const [seed, oneIn] of [30, 8, 8, 3, 1].entries())
  t.test(`one slab in ${oneIn} is lost, seed ${seed}`, async (t) => {
    const random = randomFrom(seed + 1);
    const old = new Replica();
    for (let i = 0; i < COUNT; i++) {
      const n = 2 * ((i * 97) % COUNT);
      old.map.set(keyOf(n), 0, 500, valueOf(n), 0, valueOf(n).length);
    }
    for (let i = 0; i < 3; i++) old.pager.maintain();
    old.pager.flush();
    old.settle(old.pager);
    const { pool } = old.store;
    for (let slab = 0; slab < pool.numbers; slab++) {
      const address = pool.addressOf(slab);
      if (address === 0 || random(oneIn) > 0 || (slab === old.map.tree.root && oneIn > 1)) continue;
      old.disk.corrupt(
        pageFilePath('data', old.pager.files!.fileOf(address).number),
        positionOf(address) + 30,
        1,
      );
    }
    const expected = old.answers();
    t.ok(expected.includes('lost') && !expected.includes('false'));
    // The second backup is one of a restored state.
    for (let round = 0, from = old; round < 2; round++) {
      const restored = new Replica();
      await readMap(new ChunkReader(Readable.from(from.backup())), restored.map);
      t.equal(restored.answers().join(), expected.join());
      t.strictSame([restored.map.count, restored.map.bytes], [old.map.count, old.map.bytes]);
      from = restored;
    }

    old.pager.files!.mayHaveEmptyLeaves = true;
    const lostKeys = ({ map }: Replica): number[] =>
      [...expected.keys()].filter((n) => unlessLost(() => map.find(keyOf(n))) instanceof UnreadablePage);
    const lost = lostKeys(old);
    for (const n of expected.keys()) if (!lost.includes(n)) old.map.delete(keyOf(n));
    t.equal(lostKeys(old).join(), lost.join(), 'no lost range has grown');
    const restored = new Replica();
    await readMap(new ChunkReader(Readable.from(old.backup())), restored.map);
    t.equal(lostKeys(restored).join(), lost.join(), 'nor in a restore');
  });

t.test('a lost empty leaf after the last entry is no gap', async (t) => {
  const [old, restored] = [new Replica(), new Replica()];
  const { tree } = old.map;
  old.map.set(keyOf(1), 0, 500, valueOf(1), 0, 200);
  tree.appendLeaf(viewOf(keyOf(2)));
  old.store.pool.lose(tree.leafAtHand(viewOf(keyOf(2)), 0, 500));
  const reader = new ChunkReader(Readable.from(old.backup()));
  await readMap(reader, restored.map);
  t.ok(await reader.atEnd());
  old.map.delete(keyOf(1));
  t.equal(tree.height, 0);
});

t.test('where chunks end does not depend on the layout of the pages', async (t) => {
  const [ordered, scattered] = [1, 97].map((step) => {
    const replica = new Replica();
    for (let i = 0; i < 1000; i++) replica.map.set(keyOf((i * step) % 1000), 0, 500, valueOf(1), 0, 200);
    return replica.backup().flatMap(({ length }) => length || []);
  });
  t.strictSame(scattered, ordered);
});
