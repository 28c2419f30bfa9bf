// @shares-process
import t from '../../../support/tap.ts';
import type { Config } from '../../../../lib/core/types.ts';
import {
  replacementTarget,
  type Candidates,
  type Replacement,
} from '../../../../lib/node/4-serve-requests/members/membership.ts';
import { bootstrapOf } from '../../../../lib/node/0-base/options/options.ts';
import type { MembershipTarget } from '../../../../lib/node/4-serve-requests/members/membership-plan.ts';

const config: Config = {
  ...bootstrapOf([1, 2, 3].map((id) => ({ id, peerAddress: `a${id}:1` }))),
  learners: [5],
  retired: [4],
};
const waits = (...ids: number[]): Candidates => ({
  waiting: ids.map((id) => ({ id, peerAddress: `a${id}:1`, incarnation: `data-${id}` })),
  recent: [],
});
const after = (replacement: Replacement, candidates = waits()): MembershipTarget =>
  replacementTarget(config, replacement, candidates);

t.test('the waiting node gets the place and the role of the old one', async (t) => {
  const members = [{ id: 6, peerAddress: 'a6:1' }];
  t.strictSame(after({ id: 3 }, waits(6)), { voters: [1, 2, 6], learners: [5], members });
  t.strictSame(after({ id: 5 }, waits(6)), { voters: [1, 2, 3], learners: [6], members });
});

t.test('a replacement must be unambiguous', async (t) => {
  t.throws(() => after({ id: 3 }, waits(6, 7)), {
    code: 'BAD_OPTION',
    message: /nodes 6, 7 .* name one of them/,
  });
  t.throws(() => after({ id: 3 }), { code: 'UNREACHABLE', message: /no node is waiting.*--id auto/ });
  t.match(after({ id: 3, by: 7 }, waits(6, 7)), { voters: [1, 2, 7], members: [{ peerAddress: 'a7:1' }] });
  t.match(after({ id: 3, by: 7, address: 'b:1' }), { members: [{ id: 7, peerAddress: 'b:1' }] });
  t.throws(() => after({ id: 3, by: 7 }), { code: 'BAD_OPTION', message: /node 7 is not waiting/ });
  t.throws(() => after({ id: 3, address: 'b:1' }, waits(6)), { code: 'BAD_OPTION' });
});

t.test('a learner can replace a member, and completes an interrupted replacement', async (t) => {
  t.strictSame(after({ id: 3, by: 5 }), { voters: [1, 2, 5], learners: [] });
  t.strictSame(after({ id: 3 }, { waiting: [], recent: [5] }), { voters: [1, 2, 5], learners: [] });
  t.throws(() => after({ id: 3, by: 2 }), { code: 'BAD_OPTION', message: /is a member already/ });
});

t.test('a replacement that is already done is not repeated', async (t) => {
  const now = { voters: [1, 2, 3], learners: [5] };
  t.strictSame(after({ id: 4 }, waits(6)), now);
  t.strictSame(after({ id: 4, by: 3 }), now);
  t.throws(() => after({ id: 4, by: 6 }, waits(6)), { code: 'ID_RETIRED', message: /member add/ });
  t.throws(() => after({ id: 9 }, waits(6)), { code: 'BAD_OPTION', message: 'node 9 is not a member' });
});
