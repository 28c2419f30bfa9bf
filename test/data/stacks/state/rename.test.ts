// @shares-process
import t from '../../../support/tap.ts';
import { StackMachine } from '../../../../lib/data/stacks/state/stack-machine.ts';
import { Status } from '../../../../protocol/constants.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { randomFrom } from '../../../support/random.ts';
import { ask, chunked, collect, run } from '../../../machine/support/run-machine.ts';

t.test('a stack keeps its values under another name, and replaces no other', async (t) => {
  const m = new StackMachine({ maxBytes: 600 });
  run(m, [StackOp.pushMany, 'a', [1, 2]]);
  run(m, [StackOp.create, 'taken']);
  t.match(run(m, [StackOp.rename, 'a', 'taken']), { status: Status.conflict });
  t.match(run(m, [StackOp.rename, 'none', 'b']), { status: Status.notFound });
  t.match(run(m, [StackOp.rename, 'a', 'x'.repeat(200)]), { status: Status.limit });
  t.strictSame(run(m, [StackOp.rename, 'a', 'zwölf']), { status: Status.ok, value: 2 });
  t.match(run(m, [StackOp.pop, 'a']), { status: Status.notFound });
  t.strictSame(run(m, [StackOp.pop, 'zwölf']), { status: Status.ok, value: 2 });
});

t.test('after many renamings, lists and snapshots are right, also one that was begun before', async (t) => {
  const random = randomFrom(7);
  const m = new StackMachine();
  const names = Array.from({ length: 300 }, (_, i) => `first ${i}`);
  for (const name of names) run(m, [StackOp.push, name, name]);
  const before = collect(m.snapshot());
  const view = m.snapshot();
  // Long names, so that the memory of the names is tidied meanwhile.
  for (let round = 0; round < 5000; round++) {
    const i = random(names.length);
    const to = String(round).padEnd(1 + random(900), 'x');
    run(m, [StackOp.rename, names[i], to]);
    names[i] = to;
  }
  const restored = async (snapshot: Uint8Array): Promise<StackMachine> => {
    const copy = new StackMachine();
    await copy.restore(chunked(snapshot, 4096));
    return copy;
  };
  t.strictSame(collect((await restored(collect(view))).snapshot()), before);
  const copy = await restored(collect(m.snapshot()));
  t.equal(copy.bytes, m.bytes);
  for (const machine of [m, copy]) {
    t.strictSame(
      ask(machine, [StackOp.list]).value,
      names.toSorted().map((name) => [name, 1]),
    );
    t.strictSame(
      names.map((name) => ask(machine, [StackOp.top, name]).value),
      names.map((_, i) => `first ${i}`),
    );
  }
});
