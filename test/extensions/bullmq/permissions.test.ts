// @shares-process
import t from '../../support/tap.ts';
import { BUILT_IN } from '../../../lib/built-in/data-types.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { BULL_OP } from '../../../lib/extensions/bullmq/state/calls.ts';
import type { Grant } from '../../../lib/operations/grants.ts';
import { Permissions } from '../../../lib/operations/permissions.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';

const machine = builtInMachine();
const given = (grant: Grant): Permissions => new Permissions([grant], BUILT_IN, machine);

t.test('BullMQ is allowed as a whole or not at all', async (t) => {
  const allows = (grant: Grant, request: unknown): boolean => {
    const bytes = encodeValue(request);
    return given(grant).allows(bytes, 0, bytes.length);
  };
  const pause = [BULL_OP, 'pause', ['a']];
  t.ok(allows({ kind: 'bullmq' }, pause));
  t.notOk(allows({ kind: 'bullmq' }, [BULL_OP]));
  t.notOk(allows({ kind: 'queues' }, pause));
  for (const some of [{ prefix: 'a' }, { operations: ['pause'] }]) {
    t.match(given({ kind: 'bullmq', ...some }).faults, [/only as a whole/]);
    t.notOk(allows({ kind: 'bullmq', ...some }, pause));
  }
});
