// @shares-process
import t from '../support/tap.ts';
import { BUILT_IN } from '../../lib/built-in/data-types.ts';
import { CALLER_SIDES } from '../../lib/built-in/tables.ts';
import { completed, dataTypeOf, operationsOf } from '../../lib/operations/data-type.ts';

t.test('descriptors take the order of their caller sides', async (t) => {
  const [a, b] = [
    { name: 'a', panel: 'a.js' },
    { name: 'b', panel: 'b.js' },
  ];
  t.strictSame(completed([{ name: 'b' }, { name: 'a' }], [a, b]), [b, a]);
});

t.test('a data type cannot be missing on one side', async (t) => {
  t.throws(() => completed(CALLER_SIDES.slice(1), BUILT_IN), /the caller side of stacks is not listed/);
  t.throws(
    () => completed(CALLER_SIDES, BUILT_IN.slice(1)),
    /no descriptor extends the caller side of stacks/,
  );
});

t.test('a descriptor takes the place of its caller side, and gives callers nothing more', async (t) => {
  for (const [i, type] of BUILT_IN.entries()) {
    const side = CALLER_SIDES[i]!;
    t.ok(
      operationsOf([type]).every((operation) => dataTypeOf(operation) === type),
      type.name,
    );
    t.strictSame(Object.keys(side.runs ?? {}).sort(), Object.keys(type.runs ?? {}).sort(), type.name);
    for (const field of ['send', 'commandPages', 'giveBack', 'unseen'] as const)
      t.equal(side[field], type[field], `${field} of ${type.name}`);
  }
});
