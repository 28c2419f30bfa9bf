// @shares-process
import t from '../../support/tap.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { BUILT_IN } from '../../../lib/built-in/data-types.ts';
import { BULL_OP } from '../../../lib/extensions/bullmq/state/calls.ts';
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
