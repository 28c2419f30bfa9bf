// @shares-process
import t from '../../support/tap.ts';
import { Leadership } from '../../../lib/node/5-leadership/leadership.ts';
import { CordwoodError } from '../../../protocol/errors.ts';

/** Returns how often a leader tries to make way if so many transfers fail. */
async function triesWith(failures: number): Promise<number> {
  const core = { role: 'leader', term: 1 };
  const nothing = (): void => undefined;
  const loop = {
    now: 0,
    stopped: false,
    watch: nothing,
    unwatch: nothing,
    runtime: { timer: () => nothing },
  };
  const leadership = new Leadership({ core, loop, options: { id: 1, electionTimeoutMs: 0 } } as never);
  let tries = 0;
  leadership.transfer = async () => {
    if (++tries <= failures) throw new CordwoodError('TIMEOUT', 'node 2 did not take over');
    core.role = 'follower';
    return 2;
  };
  await leadership.makeWay();
  return tries;
}

t.test('a leader whose successor waits tries again after a failed transfer, but not for ever', async (t) => {
  t.strictSame([await triesWith(0), await triesWith(2), await triesWith(Infinity)], [1, 3, 5]);
});
