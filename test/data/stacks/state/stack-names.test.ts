// @shares-process
import t from '../../../support/tap.ts';
import { type Named, NameBytes } from '../../../../lib/data/stacks/state/stack-names.ts';
import { NameHash } from '../../../../lib/machine/shared/name-hash.ts';
import { StackTable } from '../../../../lib/data/stacks/state/stack-table.ts';
import { viewOf } from '../../../../protocol/byte-writer.ts';
import { collectGarbage } from '../../../machine/support/run-machine.ts';
import { randomFrom } from '../../../support/random.ts';

const encode = (text: string): Buffer => Buffer.from(text, 'utf8');

t.test('names are compared correctly at any offset', async (t) => {
  const names = new NameBytes();
  const words = Array.from({ length: 500 }, (_, i) => encode(`name ${i} ${'x'.repeat(i % 50)}`));
  const places = words.map((word) => names.add(word, 0, word.length));
  for (const [i, word] of words.entries()) {
    const source = Buffer.concat([encode('before '), word, encode(' behind')]);
    t.ok(names.is(places[i]!, word.length, viewOf(source), 7));
    for (const at of [0, word.length >> 1, word.length - 1]) {
      source[7 + at]! ^= 1;
      t.notOk(names.is(places[i]!, word.length, viewOf(source), 7), `byte ${at} counts`);
      source[7 + at]! ^= 1;
    }
  }
});

t.test('every byte and the length of a name affect its hash', async (t) => {
  const hash = new NameHash(1024);
  const of = (bytes: Uint8Array): number => hash.of(viewOf(bytes), 0, bytes.length);
  let collisions = 0;
  for (let length = 1; length <= 1024; length = length < 40 ? length + 1 : length * 2) {
    const name = Buffer.alloc(length, 'name');
    const before = of(name);
    if (of(Buffer.concat([name, Buffer.alloc(1)])) === before) collisions++;
    for (const at of [0, length >> 1, length - 1]) {
      name[at]! ^= 0x80;
      if (of(name) === before) collisions++;
      name[at]! ^= 0x80;
    }
    t.equal(of(name), before);
  }
  // Each has a chance of 1 in 65,536 at most; two of some 170 would be no accident.
  t.ok(collisions < 2, `${collisions} collisions`);
});

t.test('names whose differences would cancel out in a simple seeded hash do not collide', async (t) => {
  let collisions = 0;
  for (let i = 0; i < 100; i++) {
    const hash = new NameHash(1024);
    const name = Buffer.from('eight by');
    const other = Buffer.from(name);
    other[3]! ^= 0x80;
    other[7]! ^= 0x80;
    if (hash.of(viewOf(name), 0, 8) === hash.of(viewOf(other), 0, 8)) collisions++;
  }
  t.ok(collisions < 2, `${collisions} of 100 tables`);
});

t.test('the gaps of dropped names are closed, a few names at a time', async (t) => {
  const names = new NameBytes();
  const all = new Map<number, Named>();
  let moved = 0;
  const named = (nameAt: number, nameBytes: number): Named => ({
    nameBytes,
    get nameAt() {
      return nameAt;
    },
    set nameAt(at) {
      nameAt = at;
      moved++;
    },
  });
  const nameOf = (i: number): Buffer => Buffer.alloc(100 + (i % 50), `${i} `);
  for (let i = 0; i < 20_000; i++) {
    const name = nameOf(i);
    all.set(i, named(names.add(name, 0, name.length), name.length));
  }
  const shown = names.of(all.get(1999)!.nameAt, all.get(1999)!.nameBytes);
  let most = 0;
  for (let i = 0; i < 20_000; i++) {
    if (i % 10 === 9) continue;
    const dropped = all.get(i)!;
    all.delete(i);
    const before = moved;
    names.drop(dropped, all);
    most = Math.max(most, moved - before);
  }
  t.ok(most > 0 && most <= 8, `${most} were moved at once`);
  const blocks = new Set(
    [...all.values()].map(({ nameAt, nameBytes }) => names.of(nameAt, nameBytes).buffer),
  );
  t.ok(blocks.size * (1 << 14) < 3 * 2000 * 125, `${blocks.size} blocks for 250 KB of names`);
  let wrong = 0;
  for (const [i, { nameAt, nameBytes }] of all) if (!nameOf(i).equals(names.of(nameAt, nameBytes))) wrong++;
  t.equal(wrong, 0);
  t.ok(nameOf(1999).equals(shown), 'what was shown before stays');
});

t.test('names are sorted by their bytes, and a longer name comes after its prefix', async (t) => {
  const names = new NameBytes();
  const [a, b] = [150, 151].map((byte) => names.add(Buffer.alloc(1000, byte), 0, 1000)) as [number, number];
  t.equal(names.compare(a, 1000, b, 1000), -1);
  t.equal(names.compare(b, 1000, a, 1000), 1);
  t.equal(names.compare(b, 1000, b, 999), 1);
});

t.test('stacks are found while thousands of others are created and dropped', async (t) => {
  const table = new StackTable();
  const nameOf = (i: number): Buffer => encode(`${'long '.repeat(40)}${i}`);
  const find = (i: number): unknown => table.find(nameOf(i), 0, nameOf(i).length);
  const create = (i: number): void => {
    table.create(nameOf(i), 0, nameOf(i).length);
  };
  for (let i = 0; i < 50; i++) create(i);
  const kept = Array.from({ length: 50 }, (_, i) => find(i));
  let left = 0;
  for (let i = 50; i < 3000; i++) {
    create(i);
    table.drop(table.find(nameOf(i), 0, nameOf(i).length)!);
    if (find(i) !== undefined) left++;
  }
  t.equal(left, 0);
  t.strictSame(
    kept.map((stack, i) => find(i) === stack),
    kept.map(() => true),
  );
  t.equal(table.count, 50);
});

t.test('creating and dropping stacks leaves no memory in use, even if nobody requests a list', async (t) => {
  const table = new StackTable();
  const name = encode('one after the other');
  const gone: WeakRef<object>[] = [];
  for (let i = 0; i < 5000; i++) {
    const stack = table.create(name, 0, name.length);
    gone.push(new WeakRef(stack));
    table.drop(stack);
  }
  // References that are read or made in a turn hold until its end.
  await new Promise(setImmediate);
  collectGarbage();
  const held = gone.filter((ref) => ref.deref() !== undefined).length;
  t.ok(held < 2000, `${held} of 5,000 are still held`);
  t.strictSame([...table.inOrder(() => false)], []);
});

t.test('lists are correct while thousands of stacks are created and dropped', async (t) => {
  const table = new StackTable();
  const random = randomFrom(17);
  const names = new Set<string>();
  let wrong = 0;
  for (let round = 0; round < 60; round++) {
    for (let i = 0; i < 200; i++) {
      const text = `${random(2) ? 'é' : 'e'}${random(3000)}`;
      const name = encode(text);
      const stack = table.find(name, 0, name.length);
      if (stack !== undefined && random(3) > 0) {
        table.drop(stack);
        names.delete(text);
      } else if (stack === undefined) {
        table.create(name, 0, name.length);
        names.add(text);
      }
    }
    if (round % 7 !== 0) continue;
    const listed = Array.from(
      table.inOrder(() => false),
      (stack) => Buffer.from(table.nameOf(stack)).toString(),
    );
    const expected = [...names].map(encode).sort(Buffer.compare).map(String);
    if (JSON.stringify(listed) !== JSON.stringify(expected)) wrong++;
  }
  t.equal(wrong, 0);
});

t.test('stacks can be found, created and dropped while their tables are split', async (t) => {
  const table = new StackTable();
  const random = randomFrom(23);
  const there = new Map<number, unknown>();
  let wrong = 0;
  const check = (i: number): void => {
    const name = encode(`stack ${i}`);
    if (table.find(name, 0, name.length) !== there.get(i)) wrong++;
  };
  for (let i = 0; i < 20_000; i++) {
    const name = encode(`stack ${i}`);
    there.set(i, table.create(name, 0, name.length));
    const other = random(i + 1);
    if (i % 3 === 0) check(other);
    if (i % 5 !== 0) continue;
    const stack = there.get(other);
    if (stack !== undefined) table.drop(stack as Parameters<typeof table.drop>[0]);
    there.delete(other);
    check(other);
  }
  for (let i = 0; i < 20_000; i++) check(i);
  t.equal(wrong, 0);
  t.equal(table.count, there.size);
});
