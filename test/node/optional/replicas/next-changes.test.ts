// @shares-process
import t from '../../../support/tap.ts';
import {
  nextChanges,
  type SeenMember,
  type Situation,
} from '../../../../lib/node/optional/replicas/next-changes.ts';
import fc from '../../../support/fast-check.ts';

const plain = { leader: 1, areLeaversKnown: true };
const up = { silentMs: null, isReady: true, leaves: false, isListed: true, isNoticed: true };
const gone = { foundAt: null, silentMs: 10, isReady: false };
const away = { isListed: false, isNoticed: false };
const voter = (id: number, more: Partial<SeenMember> = {}): SeenMember => ({
  id,
  peerAddress: `n${id}:1`,
  foundAt: `n${id}:1`,
  votes: true,
  ...up,
  ...more,
});
const learner = (id: number, more: Partial<SeenMember> = {}): SeenMember =>
  voter(id, { votes: false, ...more });

function next(members: readonly SeenMember[], more: Partial<Situation> = {}): string {
  const [change] = nextChanges({ ...plain, members, joining: [], voters: 3, replaceAfterMs: 10, ...more });
  return change === undefined
    ? 'nothing'
    : `${change.target.voters.join()} / ${change.target.learners!.join()}`;
}

t.test('the rules, one by one', async (t) => {
  const [one, two, three] = [voter(1), voter(2), voter(3)];
  t.equal(next([one, two, three, learner(4)]), 'nothing');
  t.equal(next([one, two, three], { joining: [{ id: 4, peerAddress: 'n4:1' }] }), '1,2,3 / 4');
  t.equal(next([one, two, voter(3, gone)]), 'nothing', 'a voter keeps its vote if nobody can take it');
  t.equal(next([one, two, voter(3, { ...gone, silentMs: 9 }), learner(4)]), 'nothing', 'not yet');
  t.equal(next([one, two, voter(3, gone), learner(4, { isReady: false })]), 'nothing', 'the learner lags');
  t.equal(next([one, two, voter(3, gone), learner(4, { leaves: true })]), 'nothing', 'the learner stops');
  t.equal(next([one, two, voter(3, gone), learner(4, away)]), '1,2,4 / 3');
  t.equal(next([one, two, voter(3, { leaves: true }), learner(4)]), '1,2,4 / 3');
  t.equal(next([one, voter(2, gone), voter(4, away), learner(5, away)]), 'nothing', 'the list keeps a say');
  t.equal(next([one, two, learner(3), voter(4, away)]), '1,2,3 / 4', 'the vote goes back into the list');
  t.equal(next([one, two, three, voter(4), voter(5, gone)], { voters: 5 }), '1,2,3,4 / 5');
  t.equal(next([one, two, three, voter(4)]), '1,2,3 / 4', 'fewer voters are wanted');
  t.equal(next([one, two, learner(4)]), '1,2,4 / ');
  t.equal(next([one, two, three, learner(4, { ...gone, silentMs: 299 })]), 'nothing');
  t.equal(next([one, two, three, learner(4, { ...gone, silentMs: 300 })]), '1,2,3 / ');
  const joining = [{ id: 4, peerAddress: 'n3:1' }];
  t.equal(next([one, two, voter(3, { ...gone, silentMs: 0 })], { joining }), '1,2 / ', 'back empty');
  t.equal(next([one, two, three], { joining }), 'nothing', 'a member that answers keeps its address');
});

t.test('voters that stop together', async (t) => {
  const leaves = { leaves: true };
  const justGone = { ...gone, silentMs: 0 };
  const five = (...first: SeenMember[]): string => next([...first, voter(4), voter(5)], { voters: 5 });
  t.equal(five(voter(1, justGone), voter(2, leaves), voter(3)), 'nothing', 'the others are a majority');
  t.equal(five(voter(1, justGone), voter(2, justGone), voter(3, leaves)), '2,3,4,5 / 1', 'now they are not');
  t.equal(next([1, 2, 3, 4, 5].map((id) => voter(id, leaves))), 'nothing', 'all stop');
  const toOne = [learner(1, leaves), voter(2, leaves), voter(3, leaves), voter(4)];
  t.equal(next(toOne), '4 / 1,2,3', 'all voters close beside one learner');
  t.equal(next(toOne, { areLeaversKnown: false }), 'nothing', 'which may be about to close, too');
  t.equal(next(toOne.with(1, voter(2, { ...leaves, ...justGone }))), 'nothing', 'they close one by one');
  t.equal(next([voter(1, justGone), voter(2, leaves), voter(3), learner(4)]), '2,3,4 / 1');
});

t.test('members that have moved', async (t) => {
  const addresses = (members: readonly SeenMember[], joining: Situation['joining'] = []): string[] =>
    nextChanges({ ...plain, members, joining, voters: 3, replaceAfterMs: 100 }).map(({ target }) =>
      (target.members ?? []).map(({ id, peerAddress }) => `${id}=${peerAddress}`).join(' '),
    );
  const at = (id: number, foundAt: string): SeenMember => voter(id, { foundAt });
  const [one, unlisted] = [voter(1), voter(3, { ...gone, ...away })];
  t.strictSame(addresses([one, at(2, 'n3:1'), at(3, 'n2:1')]), ['2=n3:1 3=n2:1'], 'a swap is one change');
  t.strictSame(addresses([one, at(2, 'n3:1'), voter(3, gone)]), ['2=n3:1 3=node-3.unknown.invalid:1']);
  t.strictSame(addresses([one, at(2, 'm2:1'), unlisted]), ['2=m2:1']);
  t.strictSame(
    addresses([at(1, 'm1:1'), at(2, 'm2:1'), unlisted]),
    ['1=m1:1 2=m2:1 3=node-3.unknown.invalid:1'],
    'on a copy, no address of the original is left',
  );
  t.strictSame(
    addresses([one, voter(2), voter(3, gone)], [{ id: 4, peerAddress: 'n3:1' }]),
    ['', '3=node-3.unknown.invalid:1'],
    'a member that cannot be removed gives up its address',
  );
});

t.test('no change costs a majority, removes a node that answers, or lets the list be outvoted', async (t) => {
  const member = fc.record({
    peerAddress: fc.integer({ min: 1, max: 12 }).map((n) => `n${n}:1`),
    votes: fc.boolean(),
    silentMs: fc.constantFrom(null, null, null, 0, 10, 300),
    leaves: fc.constantFrom(false, false, false, true),
    isListed: fc.boolean(),
  });
  const isMost = (voters: readonly SeenMember[], fits: (one: SeenMember) => boolean): boolean =>
    2 * voters.filter(fits).length > voters.length;
  let changes = 0;
  const property = fc.property(
    fc.array(member, { maxLength: 8 }),
    fc.integer({ min: 1, max: 5 }),
    (drawn, wanted) => {
      const members = drawn.map((one, i) => ({
        ...one,
        id: i + 1,
        foundAt: one.silentMs === null ? one.peerAddress : null,
        isReady: one.silentMs === null,
        isNoticed: one.isListed,
      }));
      const before = members.filter(({ votes }) => votes);
      if (!isMost(before, (one) => one.isReady) || isMost(before, (one) => !one.isNoticed)) return true;
      return nextChanges({ ...plain, members, joining: [], voters: wanted, replaceAfterMs: 10 }).every(
        ({ target }) => {
          changes++;
          const after = members.filter(({ id }) => target.voters.includes(id));
          const removed = members.filter((one) => !after.includes(one) && !target.learners!.includes(one.id));
          return (
            isMost(after, (one) => one.isReady) &&
            !isMost(after, (one) => !one.isNoticed) &&
            removed.every((one) => !one.isReady)
          );
        },
      );
    },
  );
  await fc.assert(property, { numRuns: 5000 });
  t.ok(changes > 500, `${changes} changes were checked`);
});
