// @shares-process
import t from '../../support/tap.ts';
import {
  UncheckedTails,
  type UncheckedTailsDeps,
} from '../../../lib/node/3-apply-writes/answers/unchecked-tails.ts';

t.test('tails that could not be read are replaced only when all members have agreed with them', async (t) => {
  const stored: unknown[] = [];
  const agreed = new Map([[2, 4]]);
  const history = [{ index: 9, digest: 77, records: [1] }];
  const tails = new UncheckedTails({
    id: 1,
    core: { config: { members: [{ id: 1 }, { id: 2 }] }, termAt: (index: number) => (index < 10 ? 1 : 2) },
    state: { appliedIndex: 5, engineLevel: Infinity, effects: { history } },
    effectsExchange: { agreed },
    answerRecorder: { readTails: () => null, storeTails: (all: unknown) => stored.push(all) },
  } as unknown as UncheckedTailsDeps);
  tails.applied(10);
  tails.agreed();
  t.strictSame(stored, []);
  agreed.set(2, 5);
  tails.agreed();
  t.strictSame(stored, [[{ term: 1, first: 9, digests: [77] }]]);
});
