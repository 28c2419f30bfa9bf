// @shares-process
import t from '../../support/tap.ts';
import { encodedOvertakes, overtakes } from '../../../lib/client/dispatch/overtakes.ts';
import { LockOp } from '../../../lib/data/locks/operations.ts';
import { TransactionOp } from '../../../lib/data/transactions/operations.ts';
import { SERVER_MACHINE } from '../../../lib/machine/holdings.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';

t.test('only renewals and commits with a ticket give up their order', async (t) => {
  const verdicts = (command: unknown, name: string = SERVER_MACHINE): boolean[] => [
    overtakes(command, { name }),
    encodedOvertakes(encodeValue(command), { name }),
  ];
  const commit = [TransactionOp.commit, [], [], false];
  for (const command of [
    [LockOp.renew, 'l', 'me', 1000],
    [...commit, 7],
  ]) {
    t.strictSame(verdicts(command), [true, true]);
    t.strictSame(verdicts(command, 'custom'), [false, false]);
  }
  for (const command of [commit, commit.slice(0, 2), [...commit, null, 1], [LockOp.acquire], [], null])
    t.strictSame(verdicts(command), [false, false]);
});
