// @shares-process
import { encode } from '@msgpack/msgpack';
import t from '../../support/tap.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import type { MachineClient } from '../../../lib/client.ts';
import { collection, combine, defineMachine, StackMachine } from '../../../lib/index.ts';
import { MapPart } from '../../../lib/data/maps/state/map-part.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { RELEASE_2 } from '../../../lib/machine/features.ts';
import { hashSnapshot } from '../../../lib/machine/shared/snapshot-stream.ts';
import { askMachine, type SnapshotView, type StateMachine } from '../../../lib/machine/state-machine.ts';
import { Notes, NoteOp } from './notes.ts';
import { decode } from '@msgpack/msgpack';

const make = (): StateMachine =>
  combine({ name: 'stack', base: new StackMachine(), parts: [new Notes(), new NotesElsewhere()] });

class NotesElsewhere extends Notes {
  override readonly ops = [60, 200] as never;
  constructor() {
    super('elsewhere');
  }
}

function run(machine: StateMachine, command: unknown, revision = 1, timeMs = 1000): [number, unknown] {
  const bytes = encode(command);
  const out = new ByteWriter(64);
  const status = machine.apply(bytes, 0, bytes.length, out, { index: 1, timeMs, revision });
  return [status, decode(out.take())];
}

function ask(machine: StateMachine, query: unknown): unknown {
  const bytes = encode(query);
  const out = new ByteWriter(64);
  askMachine(machine, bytes, 0, bytes.length, out, { index: 1, timeMs: 0, revision: 9 });
  return decode(out.take());
}

async function copy(from: StateMachine, to: StateMachine): Promise<void> {
  const view = from.snapshot();
  await to.restore(small(view), view.version ?? from.version);
}

/** The bytes of a snapshot in pieces that end anywhere. */
async function* small(view: SnapshotView): AsyncGenerator<Uint8Array> {
  const all = Buffer.concat(Array.from(view.chunks(), (chunk) => Buffer.from(chunk)));
  for (let at = 0; at < all.length; at += 7) yield await Promise.resolve(all.subarray(at, at + 7));
}

t.test('while no part is active, the machine behaves like its base', async (t) => {
  const machine = make();
  const stacks = new StackMachine();
  t.strictSame(run(machine, [StackOp.push, 'a', 1]), run(stacks, [StackOp.push, 'a', 1]));
  t.strictSame(
    run(machine, [NoteOp.put, 'a', 'b', 1]),
    run(stacks, [NoteOp.put, 'a', 'b', 1]),
    'refused alike',
  );
  t.equal(machine.snapshot().version, stacks.version);
  t.equal(hashSnapshot(machine.snapshot()), hashSnapshot(stacks.snapshot()));
  const next = make();
  await copy(stacks, next);
  t.equal(ask(next, [StackOp.size, 'a']), 1);
});

t.test('each command goes to its part, and each part has its section in snapshots', async (t) => {
  const machine = make();
  run(machine, [StackOp.push, 'a', 1]);
  machine.activate!('notes');
  t.strictSame(run(machine, [NoteOp.put, 'a', 'text', 500], 3), [Status.ok, 3]);
  t.strictSame(run(machine, [60, 'a', 'text', 500], 3)[0], Status.badCommand, 'another part is not active');
  t.strictSame(run(machine, [StackOp.push, 'a', 1]), [Status.ok, 2]);
  t.strictSame(ask(machine, [NoteOp.get, 'a']), ['text', 9]);
  // The same command in the longest form that msgpack has.
  const long = Buffer.concat([Buffer.from([0xdd, 0, 0, 0, 2, 0xcd, 0, NoteOp.get]), encode('a')]);
  const out = new ByteWriter(64);
  askMachine(machine, long, 0, long.length, out, { index: 1, timeMs: 0, revision: 9 });
  t.strictSame(decode(out.take()), ['text', 9]);

  const next = make();
  await copy(machine, next);
  t.equal(hashSnapshot(next.snapshot()), hashSnapshot(machine.snapshot()));
  t.strictSame(ask(next, [NoteOp.get, 'a']), ['text', 9]);
  t.equal(next.dueMs!(), 1500);
  t.equal(new StackMachine().version < machine.version, true, 'the base alone refuses such a snapshot');
});

t.test('the data of a part that a program does not know is not silently lost', async (t) => {
  const machine = make();
  machine.activate!('notes');
  const older = combine({ name: 'stack', base: new StackMachine(), parts: [new NotesElsewhere()] });
  await t.rejects(copy(machine, older), { code: 'INCOMPATIBLE_VERSION', message: /"notes"/ });
});

t.test('a snapshot of a newer base is refused, whether or not a part is active', async (t) => {
  const counting = (version: number): StateMachine => {
    const base = defineMachine({
      name: 'n',
      version,
      oldestVersion: 1,
      initial: () => ({ total: 0 }),
      apply: (state, by: number) => (state.total += by),
      query: (state) => state.total,
    });
    return combine({ name: 'n', base, parts: [new Notes()] });
  };
  for (const isActive of [false, true]) {
    const newer = counting(3);
    run(newer, 5);
    if (isActive) newer.activate!('notes');
    await t.rejects(copy(newer, counting(2)), {
      code: 'INCOMPATIBLE_VERSION',
      message:
        'The snapshot has the part "n" version 3, which this node does not support. Start the node with the code that wrote the snapshot.',
    });
    const newest = counting(4);
    await copy(newer, newest);
    t.equal(ask(newest, 'total'), 5);
  }
  const dated = counting(20_261_223);
  run(dated, 5);
  const next = counting(20_261_224);
  t.ok((dated.snapshot().version ?? dated.version) <= next.version, 'a node accepts it');
  await copy(dated, next);
  t.equal(ask(next, 'total'), 5);
});

t.test('a combined machine has the types of its base', (t) => {
  const shop = () =>
    combine({
      name: 'shop',
      base: defineMachine({
        name: 'shop',
        collections: { stock: collection<number>() },
        commands: {
          add: ({ stock }, item: string) => stock.set(item, (stock.get(item) ?? 0) + 1).get(item)!,
        },
      }),
      parts: [new Notes()],
    });
  const use = async (client: MachineClient<typeof shop>): Promise<number> => {
    // @ts-expect-error -- there is no such command
    await client.send('remove', 'apple');
    // @ts-expect-error -- the item is a string
    await client.send('add', 5);
    return client.send('add', 'apple');
  };
  t.ok(use);
  t.strictSame(run(shop(), ['add', 'apple']), [Status.ok, 1]);
  t.end();
});

t.test('ticks reach the parts for which something is due', (t) => {
  const machine = make();
  machine.activate!('notes');
  machine.activate!('elsewhere');
  t.equal(machine.dueMs!(), null);
  run(machine, [NoteOp.put, 'a', 'text', 500]);
  machine.tick!({ index: 2, timeMs: 1500, revision: 2, newLeader: false });
  t.strictSame(ask(machine, [NoteOp.get, 'a']), [null, 9]);
  t.strictSame(ask(machine, [NoteOp.ticks]), [1, 0]);
  machine.tick!({ index: 3, timeMs: 1500, revision: 3, newLeader: true });
  t.strictSame(ask(machine, [NoteOp.ticks]), [2, 1]);
  t.end();
});

t.test('parts with the same name or a common op are refused', (t) => {
  const twice = (): StateMachine => combine({ name: 'a', parts: [new Notes(), new Notes('other')] });
  t.throws(twice, new CordwoodError('BAD_OPTION', 'combine: op 40 belongs to "notes" and to "other"'));
  t.throws(() => combine({ name: 'a', parts: [new Notes('a')] }), { code: 'BAD_OPTION' });
  for (const parts of [undefined, new Notes(), [Notes], [combine({ name: 'b', parts: [] })]])
    t.throws(() => combine({ name: 'a', parts: parts as never }), {
      code: 'BAD_OPTION',
      message: /as a list/,
    });
  const base = (() => new StackMachine()) as never;
  t.throws(() => combine({ name: 'a', base, parts: [] }), { code: 'BAD_OPTION', message: /call it first$/ });
  t.throws(() => combine({ name: 'a', base: new StackMachine(), parts: [] }), { code: 'BAD_OPTION' });
  t.end();
});

t.test('an empty list goes to the base, whatever byte follows it', async (t) => {
  const base = defineMachine({ name: 'sum', version: 1, initial: () => 0, apply: () => 0, query: () => 0 });
  const machine = combine({ name: 'sum', base, parts: [new Notes()] });
  machine.activate!('notes');
  const bytes = Uint8Array.of(0x90, NoteOp.put);
  const apply = (): number => machine.apply(bytes, 0, 1, new ByteWriter(64), { index: 1, timeMs: 0 });
  t.equal(machine.query(bytes, 0, 1, new ByteWriter(64)), Status.ok);
  t.equal(machine.featureOf!(bytes, 0, 1), null);
  t.equal(apply(), Status.badCommand, 'as long as replicas of an earlier version may refuse it');
  machine.activate!(RELEASE_2);
  t.equal(apply(), Status.ok);
});

t.test('stacks are a part like any other, and a combined base keeps its parts', async (t) => {
  const shop = defineMachine({ name: 'shop', collections: {}, commands: { greet: () => 'hello' } });
  const inner = combine({ name: 'shop', base: shop, parts: [new StackMachine()] });
  await using node = await startTestNode({
    machine: combine({ name: 'shop', base: inner, parts: [new MapPart()] }),
  });
  const { client } = node;
  await client.stack('plates').push('blue');
  await client.map('prices').put('plate', 3);
  t.strictSame(
    [await client.stack('plates').pop(), await client.map('prices').get('plate'), await client.send('greet')],
    ['blue', 3, 'hello'],
  );
  const other = defineMachine({ name: 'other', collections: {}, commands: {} });
  t.throws(() => combine({ name: 'shop', base: shop, parts: [other] }), {
    code: 'BAD_OPTION',
    message: /definePart/,
  });
});
