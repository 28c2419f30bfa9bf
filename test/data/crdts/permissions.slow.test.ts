// @shares-process
import t from '../../support/tap.ts';
import { BUILT_IN } from '../../../lib/built-in/data-types.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { MergedOp } from '../../../lib/data/crdts/operations.ts';
import type { Grant } from '../../../lib/operations/grants.ts';
import { Permissions } from '../../../lib/operations/permissions.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { shareOneNode } from '../namespaces/support/tenants.ts';

const machine = builtInMachine();
const given = (grant: Grant): Permissions => new Permissions([grant], BUILT_IN, machine);

t.test('a grant for CRDTs allows no command of the machine that has the same number', async (t) => {
  const add = encodeValue([MergedOp.add, 'likes', 1]);
  t.ok(given({ kind: 'crdts' }).allowsOfService(add, 0, add.length));
  t.notOk(given({ kind: 'crdts' }).allows(add, 0, add.length));
});

t.test('dropping cannot be granted', async (t) => {
  t.match(given({ kind: 'crdts', operations: ['drop'] }).faults, [/no operation "drop"/]);
});

t.test('a user with `only` has idempotency keys of its own', async (t) => {
  const shared = await shareOneNode(t);
  const counterOf = async (name: string) => {
    const user = await shared.user(name, { only: [{ kind: 'crdts', name }] });
    return (await user.connect()).merged.counter(name);
  };
  const [likes, views] = [await counterOf('likes'), await counterOf('views')];
  const once = { idempotencyKey: 'same' };
  t.strictSame([await likes.add(5, once), await views.add(1, once), await likes.add(5, once)], [5, 1, 5]);
});
