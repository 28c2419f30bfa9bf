// @shares-process
import t from '../../../support/tap.ts';
import { CounterPart } from '../../../../lib/data/counters/state/counter-part.ts';
import { hashSnapshot } from '../../../../lib/machine/shared/snapshot-stream.ts';
import { Status } from '../../../../protocol/constants.ts';
import { CounterOp, MAX_COUNTER_NAME_BYTES } from '../../../../lib/data/counters/operations.ts';
import { chunked, collect } from '../../../machine/support/run-machine.ts';
import { PartRun } from '../../../machine/support/part-run.ts';

const MOST = Number.MAX_SAFE_INTEGER;

t.test('a counter can be increased and decreased', async (t) => {
  const counters = new PartRun(new CounterPart());
  t.strictSame(counters.ask(CounterOp.get, 'a'), [Status.ok, 0]);
  t.strictSame(counters.run(CounterOp.add, 'a'), [Status.ok, 1]);
  t.strictSame(counters.run(CounterOp.add, 'a', 300), [Status.ok, 301]);
  for (const by of [-1, -100, -1000, -100_000, -(2 ** 40)]) {
    counters.run(CounterOp.delete, 'b');
    t.strictSame(counters.run(CounterOp.add, 'b', by), [Status.ok, by]);
  }
  t.strictSame(counters.ask(CounterOp.get, 'a'), [Status.ok, 301]);
  t.strictSame(counters.run(CounterOp.delete, 'a'), [Status.ok, 301]);
  t.strictSame(counters.run(CounterOp.delete, 'a'), [Status.notFound, null]);
  t.strictSame(counters.ask(CounterOp.get, 'a'), [Status.ok, 0]);
});

t.test('an addition beyond 2^53 - 1 is answered with limit and changes nothing', async (t) => {
  const counters = new PartRun(new CounterPart());
  t.strictSame(counters.run(CounterOp.add, 'a', MOST), [Status.ok, MOST]);
  t.strictSame(counters.run(CounterOp.add, 'a'), [
    Status.limit,
    'A counter holds whole numbers up to 2^53 - 1, and the sum would be beyond that.',
  ]);
  t.strictSame(counters.run(CounterOp.addExpiring, 'a', 1, 1000), [Status.limit, ['counterOverflow']]);
  t.strictSame(counters.ask(CounterOp.get, 'a'), [Status.ok, MOST]);
  t.strictSame(counters.run(CounterOp.add, 'a', -MOST), [Status.ok, 0]);
  t.strictSame(counters.run(CounterOp.add, 'a', -MOST), [Status.ok, -MOST]);
  t.equal(counters.run(CounterOp.add, 'a', -1)[0], Status.limit);
  t.equal(counters.run(CounterOp.add, 'new', 2 ** 60)[0], Status.badCommand);
  t.strictSame(counters.ask(CounterOp.counters), [Status.ok, [['a', -MOST]]], 'and no new counter');
});

t.test('lists are divided into pages', async (t) => {
  const counters = new PartRun(new CounterPart());
  for (const [i, name] of ['b', 'a/2', 'a', 'a/ü', 'a/1'].entries()) counters.run(CounterOp.add, name, i);
  t.strictSame(counters.ask(CounterOp.counters, 'a/', null, 2)[1], [
    ['a/1', 4],
    ['a/2', 1],
  ]);
  t.strictSame(counters.ask(CounterOp.counters, 'a/', 'a/2')[1], [['a/ü', 3]]);
  t.strictSame(counters.ask(CounterOp.counters, null, 'a/ü')[1], [['b', 0]]);
});

t.test('an invalid command changes nothing', async (t) => {
  const counters = new PartRun(new CounterPart());
  const wrong = [
    [CounterOp.add],
    [CounterOp.add, ''],
    [CounterOp.add, 5],
    [CounterOp.add, 'a', 0.5],
    [CounterOp.add, 'a', '1'],
    [CounterOp.add, 'a', 1, 1],
    [CounterOp.add, 'x'.repeat(MAX_COUNTER_NAME_BYTES + 1)],
    [CounterOp.get, 'a'],
    [CounterOp.delete],
    [69, 'a'],
  ];
  for (const command of wrong)
    t.equal(counters.run(...command)[0], Status.badCommand, JSON.stringify(command));
  t.equal(counters.raw(Uint8Array.of(0x92, CounterOp.add, 0xa2, 0x61))[0], Status.badCommand, 'cut off');
  t.equal(counters.raw(Uint8Array.of(0x92, CounterOp.add, 0xa1, 0xff))[0], Status.badCommand, 'not UTF-8');
  t.equal(counters.raw(Uint8Array.of(0x92, CounterOp.add, 0xa1, 0x61, 1))[0], Status.badCommand, 'too long');
  for (const query of [[CounterOp.add, 'a'], [CounterOp.get], [CounterOp.counters, 1], [68, 'a']])
    t.equal(counters.ask(...query)[0], Status.badCommand, JSON.stringify(query));
  t.strictSame(counters.ask(CounterOp.counters), [Status.ok, []]);
});

t.test('a snapshot contains the state at the moment when it was taken', async (t) => {
  const counters = new PartRun(new CounterPart());
  for (let i = 0; i < 5000; i++) counters.run(CounterOp.add, `c${i}`, i - 2500);
  const view = counters.part.snapshot();
  const hash = hashSnapshot(counters.part.snapshot());
  counters.run(CounterOp.add, 'c7');
  counters.run(CounterOp.delete, 'c8');
  const restored = new CounterPart();
  await restored.restore(chunked(collect(view), 1000));
  t.equal(hashSnapshot(restored.snapshot()), hash);
  const again = new PartRun(restored);
  t.strictSame(again.ask(CounterOp.get, 'c8'), [Status.ok, -2492]);
  t.strictSame(again.run(CounterOp.add, 'c8'), [Status.ok, -2491]);
  t.match(restored.counts(), { counters: 5000 });
  await t.rejects(restored.restore(chunked(Buffer.alloc(40), 7)), { code: 'SNAPSHOT_DAMAGED' });
  t.strictSame(again.ask(CounterOp.get, 'c8'), [Status.ok, -2491], 'a damaged one changes nothing');
});

t.test('a counter with a time to live counts from its first addition, and then restarts', async (t) => {
  const counters = new PartRun(new CounterPart());
  t.strictSame(counters.run(CounterOp.addExpiring, 'a', 1, 1000), [Status.ok, [1, 1000]]);
  counters.pass(400);
  t.strictSame(
    counters.run(CounterOp.addExpiring, 'a', 2, 1000),
    [Status.ok, [3, 600]],
    'it is not prolonged',
  );
  t.strictSame(counters.run(CounterOp.add, 'a'), [Status.ok, 4]);
  counters.timeMs += 600;
  t.strictSame(counters.run(CounterOp.addExpiring, 'a', 1, 50), [Status.ok, [1, 50]], 'also before the tick');
  t.equal(counters.pass(50), 1);
  t.strictSame(counters.ask(CounterOp.counters), [Status.ok, []]);
  counters.run(CounterOp.addExpiring, 'a', 1, 50);
  counters.run(CounterOp.delete, 'a');
  counters.run(CounterOp.add, 'a');
  t.equal(counters.pass(100), 0, 'a deletion ends the time to live, too');
  for (let i = 0; i < 1200; i++) counters.run(CounterOp.addExpiring, `c${i}`, 1, 1 + (i % 7));
  t.equal(counters.pass(10), 3, 'many expire in pieces');
  t.strictSame(counters.ask(CounterOp.counters), [Status.ok, [['a', 1]]]);
});

t.test('times to live are in a snapshot, which has the first format without them', async (t) => {
  const counters = new PartRun(new CounterPart());
  counters.run(CounterOp.add, 'stays');
  const plain = collect(counters.part.snapshot());
  counters.run(CounterOp.addExpiring, 'ends', 1, 1000);
  const copy = new PartRun(new CounterPart());
  await copy.part.restore(chunked(collect(counters.part.snapshot()), 7));
  t.strictSame(copy.run(CounterOp.addExpiring, 'ends', 1, 5), [Status.ok, [2, 1000]]);
  copy.pass(1000);
  t.strictSame(collect(copy.part.snapshot()), plain);
  t.equal(Buffer.from(plain).readUInt32LE(0), 1);
});
