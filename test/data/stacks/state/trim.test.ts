// @shares-process
import assert from 'node:assert/strict';
import { inspect } from 'node:util';
import t from '../../../support/tap.ts';
import type { Place } from '../../../../lib/bytes/paging/pool-content.ts';
import { poolsOf } from '../../../../lib/bytes/slab-pool.ts';
import { Random } from '../../../../lib/core/random.ts';
import { StackOp, wholeRangeLimit } from '../../../../lib/data/stacks/operations.ts';
import { StackMachine } from '../../../../lib/data/stacks/state/stack-machine.ts';
import { CLASSIFY, LOSS } from '../../../../lib/machine/abilities.ts';
import { below, pick } from '../../../../lib/testing/scenario.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { decodeValue, encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { chunked, collect } from '../../../machine/support/run-machine.ts';

type Page = [size: number, values: unknown[], next: string | null];

class Replica {
  readonly machine = new StackMachine();
  index = 0;
  status = 0;

  constructor(level = 4) {
    this.machine.activate(`level:${level}`);
  }

  get pool() {
    return poolsOf(this.machine)[0]!;
  }

  run(...command: unknown[]): unknown {
    const [bytes, out] = [encodeValue(command), new ByteWriter(64)];
    this.status = this.machine.apply(bytes, 0, bytes.length, out, { index: ++this.index });
    return decodeValue(out.take());
  }

  range(...fields: unknown[]): Page {
    const [bytes, out] = [encodeValue([StackOp.range, ...fields]), new ByteWriter(64)];
    this.status = this.machine.query(bytes, 0, bytes.length, out, this);
    return decodeValue(out.take()) as Page;
  }

  snapshot(): Buffer {
    return Buffer.from(collect(this.machine.snapshot()));
  }

  places(): [slab: number, place: Place][] {
    const found: [number, Place][] = [];
    Array.from(
      this.pool.content!.search(new Set(Array(this.pool.numbers).keys()), (...one) => found.push(one), false),
    );
    return found;
  }
}

const texts = (count: number, bytes = 100): string[] =>
  Array.from({ length: count }, (_, n) => `<${n}>`.padEnd(bytes));

t.test('random commands match arrays, across snapshots, and a cursor never mixes two moments', async (t) => {
  const reads = { finished: 0, refused: 0 };
  for (let seed = 1; seed <= 12; seed++) {
    const rng = new Random(seed);
    const [live, restored] = [new Replica(), new Replica()];
    const model: Record<string, unknown[]> = { a: [], b: [] };
    let lastCommand: unknown[] = [];
    const run = (...command: unknown[]): unknown => {
      lastCommand = command;
      const answer = live.run(...command);
      assert.deepEqual(restored.run(...command), answer);
      return answer;
    };
    const lengths = [[0], [3, 30], [61], [0, 126, 500, 5000]][seed % 4]!;
    const value = (): unknown => {
      const length = pick(rng, lengths);
      return length === 0 ? below(rng, 100) : `${below(rng, 1000)}`.padEnd(length);
    };
    for (const name in model) run(StackOp.create, name);
    let view = { open: live.machine.snapshot(), expected: live.snapshot() };
    let reader: { rest: unknown[]; next: string | null } = { rest: [], next: null };
    const takeStep = async (step: number): Promise<void> => {
      const name = pick(rng, ['a', 'a', 'b']);
      const values = model[name]!;
      const keep = (count: number): number => values.splice(0, values.length - count).length;
      const bound = Math.max(1, values.length - pick(rng, [-1, 0, 0, 1, 9]));
      pick<() => void>(rng, [
        () => {
          const more = Array.from({ length: below(rng, seed % 4 === 0 ? 1500 : 80) }, value);
          assert.equal(run(StackOp.pushMany, name, more), values.push(...more));
        },
        () => {
          for (let i = 0; i < 10; i++) {
            values.push(value());
            keep(bound);
            assert.equal(run(StackOp.push, name, values.at(-1), bound, true), values.length);
          }
        },
        () => {
          const more = [value(), value(), value()];
          values.push(...more);
          keep(bound);
          assert.equal(run(StackOp.pushMany, name, more, bound, true), values.length);
        },
        () =>
          assert.deepEqual(
            run(StackOp.push, name, 7, bound),
            values.length < bound ? values.push(7) : ['stackFull', bound],
          ),
        () => {
          const count = 1 + below(rng, 30);
          assert.deepEqual(run(StackOp.popMany, name, count), values.splice(-count).reverse());
        },
        () => {
          const [to, moved] = [pick(rng, ['a', 'b']), values.splice(-1)];
          model[to]!.push(...moved);
          assert.equal(run(StackOp.move, name, to), moved[0] ?? null);
        },
        () => {
          const count = below(rng, 4 * values.length + 1);
          if (below(rng, 20) === 0) assert.equal(run(StackOp.clear, name), keep(0));
          else assert.equal(run(StackOp.trim, name, count), keep(count));
        },
      ])();
      for (const { machine } of [live, restored]) machine.assertInvariants();
      const replica = pick(rng, [live, restored]);
      const start = below(rng, values.length + 2);
      assert.deepEqual(replica.range(name, start, start + 2)[1], values.toReversed().slice(start, start + 3));

      if (reader.next === null) reader = { rest: model['a']!.toReversed().slice(0, 45), next: null };
      const [, page, next] = replica.range('a', 0, 44, 15, reader.next);
      if (replica.status === Status.conflict) reads.refused++;
      else {
        assert.deepEqual(page, reader.rest.splice(0, 15));
        assert.equal(next === null, reader.rest.length === 0);
        if (reader.next !== null && next === null) reads.finished++;
      }
      reader.next = next ?? null;

      if (step % 37 !== 0) return;
      // A restore sorts the stacks, which a view lists in the order of their changes.
      const earlier = new Replica();
      await earlier.machine.restore(chunked(collect(view.open)));
      assert(view.expected.equals(earlier.snapshot()), 'an open view is unchanged');
      view = { open: live.machine.snapshot(), expected: live.snapshot() };
      assert(view.expected.equals(restored.snapshot()));
      await restored.machine.restore(chunked(view.expected));
      assert.equal(restored.machine.bytes, live.machine.bytes);
      assert.deepEqual(
        restored.places().map(([, place]) => place),
        live.places().map(([, place]) => place),
      );
    };
    for (let step = 0; step < 600; step++)
      await takeStep(step).catch((cause: unknown) => {
        const [op, ...fields] = lastCommand;
        const [name] = Object.entries(StackOp).find(([, number]) => number === op)!;
        const shown = inspect(fields, { maxArrayLength: 5, maxStringLength: 12, breakLength: Infinity });
        throw new Error(`seed ${seed}, step ${step}, ${name} ${shown}: ${(cause as Error).message}`, {
          cause,
        });
      });
    view.open.release();
    for (const name in model) run(StackOp.clear, name);
    t.strictSame([live.pool.slabBytes, restored.pool.slabBytes], [0, 0], `seed ${seed} leaks no slab`);
  }
  t.ok(reads.finished > 100 && reads.refused > 100, JSON.stringify(reads));
});

t.test('a cursor survives changes above it, and notices a single other value far below it', async (t) => {
  const replica = new Replica();
  const values = texts(2000);
  replica.run(StackOp.pushMany, 's', values);
  const [, , next] = replica.range('s', 0, -1, 500);
  replica.run(StackOp.popMany, 's', 500);
  replica.run(StackOp.pushMany, 's', texts(900, 70));
  t.match(replica.range('s', 0, -1, 1, next), { 0: 2000, 1: [values[1499]] });
  replica.run(StackOp.popMany, 's', 2400);
  replica.run(StackOp.pushMany, 's', values.with(0, 'other'.padEnd(100)));
  t.strictSame(replica.range('s', 0, -1, 1, next), ['stackChanged']);
  t.strictSame(replica.range('s', 0, -1, 1, '500'), ['notStackCursor']);
});

t.test('a trim fails a later page only if it has removed one of its values', async (t) => {
  for (const bytes of [5, 100, 3000])
    for (const pops of [false, true]) {
      const replicas = [new Replica(), new Replica()] as const;
      const run = (...command: unknown[]): void => replicas.forEach((replica) => replica.run(...command));
      const values = texts(400, bytes);
      run(StackOp.pushMany, 's', [...values, 0]);
      run(StackOp.pop, 's');
      const [, , next] = replicas[0].range('s', 0, 39, 20);
      // This also repacks the stack.
      run(StackOp.trim, 's', 100);
      for (let pushes = 1; pushes <= 61; pushes++) {
        if (pops) run(StackOp.pop, 's');
        run(StackOp.pushMany, 's', pops ? [1, 2] : [1], 100, true);
        replicas[0].range('s', 0, -1, 1);
        const expected = pushes <= 60 ? [400, values.slice(360, 380).reverse(), null] : ['stackChanged'];
        for (const replica of pops ? [replicas[0]] : replicas)
          assert.deepEqual(replica.range('s', 0, 39, 20, next), expected, `${bytes} bytes, push ${pushes}`);
      }
      t.pass(`${bytes} bytes, ${pops ? 'with' : 'without'} pops`);
    }
});

t.test('a replaced value of a trimmed stack is noticed, also after many cursors or a restart', async (t) => {
  const replica = new Replica();
  replica.run(StackOp.pushMany, 's', [1, 2, 3, 4, 5], 4, true);
  const [, , next] = replica.range('s', 0, -1, 1);
  replica.run(StackOp.popMany, 's', 2);
  replica.run(StackOp.pushMany, 's', [9, 5]);
  for (let i = 0; i < 200; i++) {
    assert.deepEqual(replica.range('s', 0, -1, 1, next), ['stackChanged']);
    replica.range('s', 0, -1, 1);
    replica.run(StackOp.pop, 's');
    replica.run(StackOp.push, 's', 5);
  }
  await replica.machine.restore(chunked(replica.snapshot()));
  t.strictSame(replica.range('s', 0, -1, 1, next), ['stackChanged']);
});

t.test('a whole range has up to 16 MiB, and other pages keep their size', async (t) => {
  const replica = new Replica();
  replica.run(StackOp.pushMany, 'large', texts(65, 256 << 10));
  replica.run(StackOp.pushMany, 'long', Array(1_000_001).fill(1));
  const lengthOf = (name: string, limit: number): number => replica.range(name, 0, -1, limit)[1].length;
  t.equal(lengthOf('large', wholeRangeLimit()), 64);
  t.equal(lengthOf('large', wholeRangeLimit(7)), 7);
  t.equal(lengthOf('large', Number.MAX_SAFE_INTEGER), 3);
  t.equal(lengthOf('long', wholeRangeLimit(1e6)), 1e6);
  t.equal(lengthOf('long', wholeRangeLimit()), 100_000);
  t.equal(lengthOf('long', 1e6), 100_000);
});

t.test('memory follows the size of the stack, and a deep range or trim reads few slabs', async (t) => {
  const replica = new Replica();
  const { pool } = replica;
  for (let i = 0; i < 20; i++) replica.run(StackOp.pushMany, 's', texts(1000, 1000));
  const reads = t.capture(pool, 'bytesOf', pool.bytesOf.bind(pool));
  t.strictSame(replica.range('s', 10_000, 10_000)[1], ['<999>'.padEnd(1000)]);
  replica.run(StackOp.trim, 's', 10_000);
  t.ok(reads().length <= 6);
  t.ok(pool.slabBytes < 11e6);
  replica.run(StackOp.trim, 's', 1);
  t.equal(pool.slabBytes, 1024);
  for (let i = 0; i < 20_000; i++) replica.run(StackOp.push, 's', 'some short text', 10, true);
  t.ok(pool.slabBytes <= 2048);

  const useOf = (...command: unknown[]): string =>
    replica.machine[CLASSIFY](encodeValue(command), 0, encodeValue(command).length);
  t.equal(useOf(StackOp.push, 's', 'some other text', 10, true), 'offsets');
  t.equal(useOf(StackOp.push, 's', 'some other text', 11, true), 'adds');
  t.equal(useOf(StackOp.push, 's', 'a text that is much longer', 10, true), 'adds');
});

t.test('a trimmed stack is repaired and cut at the right bytes', async (t) => {
  const [damaged, peer] = [new Replica(), new Replica()];
  const values = texts(300, 995);
  for (const replica of [damaged, peer]) replica.run(StackOp.pushMany, 's', values);
  const content = damaged.pool.content!;
  const stale = content.rangeOf!(damaged.places()[0]![1]);
  const [before, view] = [damaged.snapshot(), damaged.machine.snapshot()];
  for (const replica of [damaged, peer]) replica.run(StackOp.trim, 's', 290);
  const repair = (): void => {
    for (const [slab, place] of damaged.places().slice(0, 2)) {
      const out = new ByteWriter();
      t.equal(peer.pool.content!.copy(place, out, () => false).end, 'all');
      t.ok(content.refill(slab, place, out.take()));
    }
    t.ok(damaged.snapshot().equals(peer.snapshot()));
  };
  repair();
  t.ok(before.equals(collect(view)), 'an older view does not get zeros for the trimmed values');
  damaged.pool.bytesOf(damaged.places()[0]![0], 0, Infinity).fill(0xc1);
  repair();

  damaged.machine[LOSS].discard!([stale], 1);
  t.ok(damaged.snapshot().equals(peer.snapshot()), 'a discard of trimmed bytes does nothing');
  // The bytes 12,288 to 16,384, and then all up to 12,288.
  damaged.machine[LOSS].discard!([content.rangeOf!(damaged.places()[1]![1])], 2);
  t.strictSame(damaged.range('s')[1], [...values.slice(10, 12), ...values.slice(17)].reverse());
  damaged.machine[LOSS].discard!([content.rangeOf!(damaged.places()[0]![1])], 3);
  t.strictSame(damaged.range('s')[1], values.slice(18).reverse());
});

t.test('before its level, a new command is refused as earlier releases refuse it', async (t) => {
  const replica = new Replica(3);
  replica.run(StackOp.pushMany, 's', [1, 2]);
  for (const command of [
    [StackOp.trim, 's', 1],
    [StackOp.clear, 's'],
    [StackOp.move, 's', 't'],
    [StackOp.range, 's'],
  ])
    t.equal(replica.run(...command), 'Unknown operation.');
  t.equal(replica.run(StackOp.push, 's', 3, 2, true), 'The command has too many fields.');
  t.strictSame(replica.range('s'), [2, [2, 1], null]);
});

t.test('a dry run accepts a bounded push exactly if the push succeeds', async (t) => {
  const rng = new Random(1);
  const large = new Uint8Array(600_000);
  let refusals = 0;
  for (let round = 0; round < 400; round++) {
    const replica = new Replica();
    replica.run(StackOp.pushMany, 'a', [1, 2]);
    const steps = Array.from({ length: 6 }, () => {
      const name = pick(rng, ['a', 'a', 'b']);
      return pick<unknown[]>(rng, [
        [StackOp.pushMany, name, [1, 2]],
        [StackOp.push, name, 1, 1 + below(rng, 4), below(rng, 3) === 0],
        [StackOp.popMany, name, 2],
        [StackOp.move, name, pick(rng, ['a', 'b'])],
        [StackOp.trim, name, below(rng, 3)],
      ]);
    });
    // This pop stops after one value.
    if (round === 0)
      steps.unshift(
        [StackOp.pushMany, 'a', [large, large]],
        [StackOp.popMany, 'a', 2],
        [StackOp.push, 'a', 1, 3],
      );
    const dryRun = replica.machine.dryRun();
    const predicted = steps
      .map(encodeValue)
      .findIndex((bytes) => dryRun.change(bytes, 0, bytes.length, new ByteWriter(64)) !== Status.ok);
    const real = steps.findIndex((step) => replica.run(...step) !== null && replica.status === Status.limit);
    assert.equal(predicted, real, `round ${round}`);
    if (real >= 0) refusals++;
  }
  t.ok(refusals > 30);
});
