// @shares-process
import t from '../../../support/tap.ts';
import type { LostRange } from '../../../../lib/bytes/keyed/discard.ts';
import { poolsOf } from '../../../../lib/bytes/slab-pool.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { StackMachine } from '../../../../lib/data/stacks/state/stack-machine.ts';
import { LOSS } from '../../../../lib/machine/abilities.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { decodeValue, encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { chunked, collect } from '../../../machine/support/run-machine.ts';

function run(machine: StackMachine, ...command: unknown[]): unknown {
  const [bytes, out] = [encodeValue(command), new ByteWriter()];
  machine.apply(bytes, 0, bytes.length, out);
  return decodeValue(out.take());
}

/** Returns the range of each slab, the lowest first. */
function rangesOf(machine: StackMachine): LostRange[] {
  const { content, numbers } = poolsOf(machine)[0]!;
  const ranges: LostRange[] = [];
  Array.from(
    content!.search(
      new Set(Array(numbers).keys()),
      (_, place) => ranges.push(content!.rangeOf!(place)),
      false,
    ),
  );
  return ranges;
}

const textOf = (n: number): string => `${n}`.padEnd(995);

t.test(
  'slabs begin at the same bytes whatever the history, and a cut leaves views as they are',
  async (t) => {
    const [machine, restored] = [new StackMachine(), new StackMachine()];
    for (let n = 0; n < 300; n++) {
      run(machine, StackOp.push, 's', 'x'.repeat(70 * n));
      run(machine, StackOp.pop, 's');
      run(machine, StackOp.push, 's', textOf(n));
    }
    const before = collect(machine.snapshot());
    await restored.restore(chunked(before));
    const ranges = rangesOf(machine);
    t.strictSame(rangesOf(restored), ranges);

    const [view, lost] = [machine.snapshot(), [ranges[1]!, ranges[3]!]];
    t.match(
      machine[LOSS].effectOfDiscard!(lost[0]!, lost),
      "from byte 4096 to 16384 are discarded: 12288 of the stack's 300000",
    );
    for (const revision of [1, 2]) machine[LOSS].discard!(lost, revision);
    t.ok(Buffer.from(before).equals(collect(view)));
    const left = [...Array(300).keys()].filter((n) => n < 4 || n > 16);
    t.strictSame(run(machine, StackOp.popMany, 's', 300), left.reverse().map(textOf));
    run(machine, StackOp.drop, 's');
    t.equal(machine.bytes, 0);
  },
);

t.test('a cut that would move much is refused', async (t) => {
  const machine = new StackMachine();
  for (let n = 0; n < 34; n++) run(machine, StackOp.push, 's', Buffer.alloc(1 << 20));
  const lost = [rangesOf(machine)[1]!];
  t.match(machine[LOSS].discard!(lost, 1), /first pop the stack "s"/);
  for (let n = 0; n < 30; n++) run(machine, StackOp.pop, 's');
  t.equal(machine[LOSS].discard!(lost, 2), null);
});
