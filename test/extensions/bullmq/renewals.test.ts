// @shares-process
import t from '../../support/tap.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { BUILT_IN } from '../../../lib/built-in/data-types.ts';
import { BULL_OP } from '../../../lib/extensions/bullmq/state/calls.ts';
import { BullPart } from '../../../lib/extensions/bullmq/state/bull-part.ts';
import { FOOTPRINT } from '../../../lib/machine/abilities.ts';
import { Renewals } from '../../../lib/server/access/renewals.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeCommand } from '../../../protocol/client/client-codec.ts';

t.test("BullMQ's renewals are recognized, and its other commands are not", async (t) => {
  const isRenewal = (name: string): boolean => {
    const out = new ByteWriter();
    encodeCommand(out, 1, 0, 0, 0, encodeValue([BULL_OP, name, ['bull:mail', ['1'], ['token'], 1000]]));
    return new Renewals(BUILT_IN).has(out.buffer, 0, out.position);
  };
  t.strictSame(['extendLocks', 'add'].map(isRenewal), [true, false]);
});

t.test('the leader lets the renewals of locks and listings pass the writes that it holds back', async (t) => {
  const passes = (name: string): boolean => {
    const command = encodeValue([BULL_OP, name, ['bull:mail']]);
    return new BullPart()[FOOTPRINT]!(command, 0, command.length).isRenewal === true;
  };
  t.strictSame(['extendLocks', 'announce', 'add'].map(passes), [true, true, false]);
});
