// @shares-process
import t from '../../support/tap.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import type { KeyedCursor } from '../../../lib/bytes/keyed/keyed-cursor.ts';
import type { KeyedMap } from '../../../lib/bytes/keyed/keyed-map.ts';
import { type KeyedMapView, KeyedStore } from '../../../lib/bytes/keyed/keyed-store.ts';
import { ChunkReader } from '../../../lib/bytes/chunk-reader.ts';
import { readMap, writeMap } from '../../../lib/bytes/keyed/keyed-snapshot.ts';
import { randomFrom } from '../../support/random.ts';
import { sampledSeeds } from '../../support/sampled-seeds.ts';

type Model = Map<string, string>;

const bytes = (text: string): Buffer => Buffer.from(text, 'latin1');

function set(map: KeyedMap, key: string, value: string): boolean {
  return map.set(bytes(key), 0, key.length, bytes(value), 0, value.length);
}

function get(map: KeyedMap, key: string): string | undefined {
  const out = new ByteWriter(16);
  return map.get(out, bytes(key)) ? out.take().toString('latin1') : undefined;
}

function read(cursor: KeyedCursor, limit = Infinity): [string, string][] {
  const entries: [string, string][] = [];
  while (entries.length < limit && cursor.next()) {
    const value = new ByteWriter(16);
    cursor.entry.copyValue(value);
    const { key } = cursor;
    entries.push([key.buffer.toString('latin1', 0, key.position), value.take().toString('latin1')]);
  }
  return entries;
}

function bytesOf(map: KeyedMapView): Buffer {
  const out = new ByteWriter(1 << 20);
  for (const chunk of writeMap(map)) out.bytes(chunk);
  return out.take();
}

/** Compares the bytes of two keys, as their order in a map. */
const inOrder = ([a]: [string, string], [b]: [string, string]): number => (a < b ? -1 : a > b ? 1 : 0);

const sorted = (model: Model): [string, string][] => [...model].sort(inOrder);

/** Makes keys that share prefixes, and values of all sizes. */
function maker(random: (below: number) => number): { key(): string; value(): string } {
  const kinds = ['', 'a', 'account-', 'account-\xff', '\0', 'long'.repeat(200)];
  return {
    key: () => `${kinds[random(kinds.length)]}${random(700).toString(2 + random(30))}`,
    value: () => {
      const size = [0, 8, 64, 500, 520, 5000, 300_000][random(100) < 2 ? 6 : random(6)]!;
      return String.fromCharCode(random(256)).repeat(size === 0 ? 0 : size + random(9));
    },
  };
}

t.test('a map behaves like a sorted Map, and open views keep their old content', async (t) => {
  for (const seed of sampledSeeds(1, 4)) {
    const random = randomFrom(seed);
    const make = maker(random);
    const store = new KeyedStore();
    const map = store.map(seed % 2 === 0 ? 8 : 0);
    const model: Model = new Map();
    const views: { view: ReturnType<KeyedStore['view']>; entries: [string, string][] }[] = [];
    let key = '';
    for (let step = 0; step < 2500; step++) {
      // Keys that come one after the other often are on the same page.
      key = random(3) === 0 ? make.key() : `${key.slice(0, -1)}${random(36).toString(36)}`;
      // Phases in which the map grows, and in which it shrinks.
      if (random(10) < (step % 2500 < 1250 ? 7 : 2)) {
        const value = make.value();
        if (set(map, key, value) === model.has(key)) t.fail(`seed ${seed}: set is wrong about ${key}`);
        model.set(key, value);
      } else if (map.delete(bytes(key)) !== model.delete(key)) t.fail(`seed ${seed}: delete ${key}`);
      const other = random(3) === 0 ? make.key() : key;
      if (get(map, other) !== model.get(other)) t.fail(`seed ${seed}: get ${other}`);
      if (random(200) === 0) views.push({ view: store.view(), entries: sorted(model) });
      if (random(250) === 0 && views.length > 0) {
        const { view, entries } = views.splice(random(views.length), 1)[0]!;
        t.strictSame(read(view.maps[0]!.cursor()), entries, 'a view');
        view.release();
      }
    }
    for (const { view, entries } of views) {
      t.strictSame(read(view.maps[0]!.cursor()), entries, 'a view at the end');
      view.release();
    }
    t.strictSame(read(map.cursor()), sorted(model));
    t.strictSame(read(map.cursor({ reverse: true })), sorted(model).reverse());
    t.equal(map.count, model.size);
    const payload = [...model].reduce((sum, [key, value]) => sum + key.length + value.length, 0);
    t.equal(map.bytes, payload + map.headBytes * map.count);
    for (const key of model.keys()) map.delete(bytes(key));
    t.strictSame([map.count, map.bytes, read(map.cursor())], [0, 0, []]);
  }
});

t.test('cursors stay within their range in both directions, even while the map changes', async (t) => {
  const random = randomFrom(5);
  const make = maker(random);
  const map = new KeyedStore().map();
  const model: Model = new Map();
  for (let i = 0; i < 2000; i++) {
    const key = make.key();
    set(map, key, String(i));
    model.set(key, String(i));
  }
  for (let i = 0; i < 200; i++) {
    const [from, before] = [make.key(), make.key()];
    const reverse = random(2) === 0;
    const expected = sorted(model).filter(([key]) => key >= from && key < before);
    if (reverse) expected.reverse();
    const cursor = map.cursor({ from: bytes(from), before: bytes(before), reverse });
    let wrong = 0;
    for (const entry of expected) {
      const [visited] = read(cursor, 1);
      if (visited?.[0] !== entry[0] || visited[1] !== entry[1]) wrong++;
      if (random(20) > 0) continue;
      // An entry that was visited may go, and one that was passed may come.
      map.delete(bytes(entry[0]));
      model.delete(entry[0]);
    }
    t.strictSame([wrong, cursor.next()], [0, false]);
  }
});

t.test('seek finds the next key across leaves, and a head outlives values of other sizes', async (t) => {
  const random = randomFrom(9);
  const make = maker(random);
  const map = new KeyedStore().map(4);
  const heads = new Map<string, number>();
  let wrong = 0;
  for (let step = 1; step <= 3000; step++) {
    const key = make.key();
    if (set(map, key, 'v'.repeat(random(600)))) {
      map.entry.page.setUint32(map.entry.headAt, step);
      heads.set(key, step);
    }
    // The key right after an entry is often beyond the end of its leaf.
    const from = bytes([`${key}\0`, make.key(), '', '\xff'][random(4)]!);
    const [[expected] = []] = read(map.cursor({ from }), 1);
    const head = map.seek(from) ? map.entry.page.getUint32(map.entry.headAt) : undefined;
    if (head !== (expected === undefined ? undefined : heads.get(expected))) wrong++;
    if (expected !== undefined && random(3) === 0) map.delete(bytes(expected));
  }
  t.ok(map.tree.height >= 2);
  t.equal(wrong, 0);
});

t.test('a rollback restores values and heads, and removes new entries', async (t) => {
  const random = randomFrom(6);
  const make = maker(random);
  const store = new KeyedStore();
  const map = store.map(4);
  const heads = (): number[] => {
    const all: number[] = [];
    const cursor = map.cursor();
    while (cursor.next()) all.push(cursor.entry.page.getUint32(cursor.entry.headAt, true));
    return all;
  };
  const change = (count: number): void => {
    for (let i = 0; i < count; i++) {
      const key = make.key();
      if (random(3) === 0) map.delete(bytes(key));
      else if (random(2) === 0 || !map.touch(bytes(key))) set(map, key, make.value());
      if (map.find(bytes(key))) {
        map.touch(bytes(key));
        map.entry.page.setUint32(map.entry.headAt, random(1e9), true);
      }
    }
  };
  change(2000);
  for (let i = 0; i < 20; i++) {
    const before = [read(map.cursor()), heads(), map.count, map.bytes];
    store.begin();
    change(1 + random(200));
    store.rollback();
    t.strictSame([read(map.cursor()), heads(), map.count, map.bytes], before);
    store.begin();
    change(20);
    store.commit();
  }
});

t.test('a map can be restored from chunks of any size', async (t) => {
  const random = randomFrom(7);
  const make = maker(random);
  const store = new KeyedStore();
  const map = store.map(3);
  for (let i = 0; i < 3000; i++) {
    set(map, make.key(), make.value());
    map.entry.page.setUint8(map.entry.headAt + 2, random(256));
  }
  const view = store.view();
  const written = bytesOf(view.maps[0]!);
  view.release();
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < written.length;) {
      const end = at + 1 + random(200_000);
      yield written.subarray(at, end);
      at = end;
    }
  }
  const copies = new KeyedStore();
  const copy = copies.map(3);
  await readMap(new ChunkReader(chunks()), copy);
  t.strictSame(read(copy.cursor()), read(map.cursor()));
  t.ok(bytesOf(copies.view().maps[0]!).equals(written), 'equal maps have equal bytes');
});

t.test('overwriting and deleting entries frees their memory', async (t) => {
  const store = new KeyedStore();
  const map = store.map();
  const values = [100, 700, 5000, 70_000].map((size) => Buffer.alloc(size, 7));
  for (let i = 0; i < 50_000; i++) map.set(bytes('key'), 0, 3, values[i % 4]!, 0, values[i % 4]!.length);
  t.ok(store.allocatedBytes < 1 << 20, `${store.allocatedBytes} bytes for one key`);

  for (let i = 0; i < 20_000; i++) set(map, `key ${i}`, 'v'.repeat(i % 2000));
  t.ok(store.allocatedBytes > 20e6);
  for (let i = 0; i < 20_000; i++) if (i % 100 > 0) map.delete(bytes(`key ${i}`));
  // A megabyte of each size may be kept for what comes next.
  t.ok(store.allocatedBytes < 13e6, `${store.allocatedBytes} bytes for 200 keys`);
  for (let i = 0; i < 20_000; i++) map.delete(bytes(`key ${i}`));
  t.ok(store.allocatedBytes < 10e6, `${store.allocatedBytes} bytes for no key`);
});
