// @shares-process
import t from '../../../support/tap.ts';
import type { Config } from '../../../../lib/core/types.ts';
import { checkVoters } from '../../../../lib/node/4-serve-requests/members/membership-change.ts';
import { planMembership } from '../../../../lib/node/4-serve-requests/members/membership-plan.ts';
import { quorumOf } from '../../../../lib/node/4-serve-requests/members/quorum-view.ts';

function configOf(count: number, zones = '', settings: Partial<Config> = {}): Config {
  const voters = Array.from({ length: count }, (_, i) => i + 1);
  const members = voters.map((id) => ({
    id,
    peerAddress: `host-${id}:1`,
    ...(zones === '' ? {} : { zone: zones[id - 1]! }),
  }));
  return { voters, outgoing: [], learners: [], learnersNext: [], members, ...settings };
}

t.test('the requirements of decisions are described in words', async (t) => {
  const textOf = (...args: Parameters<typeof configOf>): string => quorumOf(configOf(...args)).text;
  t.equal(textOf(1), 'a write needs 1 copy, an election 1 of 1 vote, a read 1 answer; no voter may fail');
  t.equal(
    textOf(5),
    'a write needs 3 copies, an election 3 of 5 votes, a read 3 answers; any 2 voters may fail',
  );
  t.equal(
    textOf(5, '', { copies: 2 }),
    'a write needs 2 copies, an election 4 of 5 votes, a read 2 answers; any one voter may fail, or 3 as long as the ' +
      'leader stays up',
  );
  t.match(
    textOf(5, '', { copies: 4 }),
    /4 copies, an election 3 of 5 votes, a read 3 answers; any one voter may fail; reads continue without 2 as long as the leader stays up$/,
  );
  t.match(textOf(6, 'aabbcc', { copies: 4, zones: 2 }), /4 copies in 2 zones, .* any 2 voters may fail$/);
  t.match(
    textOf(5, 'aaaab', { zones: 2 }),
    /3 copies in 2 zones, .* no voter may fail; reads continue without 2 as long as the leader stays up$/,
  );
});

t.test('the number of further failures is right while some nodes are down', async (t) => {
  const textOf = (copies: number, down: readonly number[], leader: number): string =>
    quorumOf(configOf(5, '', { copies }), { leader, isUp: (id) => !down.includes(id) }).text;
  t.match(
    textOf(4, [], 5),
    /; any one voter may fail; reads continue without 2 as long as the leader stays up$/,
  );
  t.match(textOf(4, [1], 5), /, a read 3 answers; without node 1, none may fail$/);
  t.match(textOf(4, [1, 2], 5), /; without nodes 1 and 2, 1 more must come back$/);
  t.match(textOf(2, [1, 2], 5), /; without nodes 1 and 2, the leader must not fail until 1 more comes back$/);
  t.match(textOf(3, [1], 5), /; without node 1, one more may fail$/);
  t.match(textOf(3, [1, 2, 3], 0), /; without nodes 1, 2 and 3, 1 more must come back$/);
});

t.test('a plan describes the effect of the quorum settings', async (t) => {
  const { steps, warnings } = planMembership(configOf(5), { voters: [1, 2, 3, 4, 5], copies: 2 });
  t.match(steps, [
    /^change the copies that a write needs from 3 to 2: from then on, a write needs 2 copies, an election 4 of 5 votes/,
    /verify/,
  ]);
  t.match(steps[0], /; acknowledged writes survive the loss of any one disk$/);
  t.match(warnings, [/if the leader fails, 4 of the 5 voters must be available/]);
  // A fixed number stays, and means something else for other voters.
  const shrunk = planMembership(configOf(5, '', { copies: 3 }), { voters: [1, 2, 3, 4] });
  t.match(
    shrunk.steps.join(),
    /keep the fixed number of 3 copies: from then on, a write needs 3 copies, an election 3 of 4 votes/,
  );
  const four = configOf(5, '', { copies: 4 });
  const grown = planMembership(four, {
    voters: [1, 2, 3, 4, 5, 6, 7, 8],
    members: [6, 7, 8].map((id) => ({ id, peerAddress: `host-${id}:1` })),
  });
  t.match(
    grown.steps.join(),
    /keep the fixed number of 4 copies, where --copies majority would mean 5: from/,
  );
  const all = planMembership(configOf(5, '', { copies: 3 }), { voters: [1, 2, 3] });
  t.match(all.warnings, ['writes stop as soon as one voter fails']);
  const plain = planMembership(configOf(5), { voters: [1, 2, 3] });
  t.notMatch(plain.steps.join(), /a write needs/, 'nothing new about majorities');
  t.notOk(planMembership(configOf(3, '', { copies: 2 }), { voters: [1, 2, 3], copies: 2 }).changes);
});

t.test('a helpful change is not refused because too few voters for an election are up', async (t) => {
  const isUp = (id: number): boolean => id <= 2;
  const zoned = configOf(4, 'aabb', { copies: 2, zones: 2 });
  const { voters } = zoned;
  checkVoters(planMembership(zoned, { voters, zones: 1 }), zoned, isUp);
  const refuses = (config: Config, target: Parameters<typeof planMembership>[1]): void => {
    const plan = planMembership(config, target);
    t.throws(() => checkVoters(plan, config, isUp), { code: 'WOULD_LOSE_QUORUM' });
  };
  refuses(zoned, { voters, zones: 2, members: [{ id: 1, peerAddress: 'host-1:1', zone: 'c' }], copies: 3 });
  refuses(configOf(3), { voters: [1, 2, 3], copies: 3 });
  const even = configOf(4, '', { copies: 2 });
  refuses(even, { voters: [2, 3, 4], copies: 2 });
});

t.test('unsafe settings are refused, with a suggestion', async (t) => {
  const refuses = (config: Config, target: object, message: RegExp): void => {
    const whole = { voters: config.voters, ...target };
    t.throws(() => planMembership(config, whole), { code: 'BAD_OPTION', message });
  };
  refuses(configOf(3), { copies: 4 }, /needs 4 copies, and there would be 3 voters: use --copies 3$/);
  refuses(configOf(3), { copies: 1 }, /one damaged disk could make elections impossible: use --copies 2$/);
  refuses(
    configOf(3),
    { zones: 2 },
    /no voter has a zone: specify the zone of each voter, as in --zone 1=a,2=b,3=c$/,
  );
  refuses(configOf(3, 'aab'), { zones: 3 }, /the voters are in a, b: use --zones 2$/);
  refuses(configOf(3, 'abc'), { zones: 3 }, /2 copies cannot be in 3 zones: use --copies 3 or --zones 2$/);
  const four = configOf(5, '', { copies: 4 });
  refuses(four, { voters: [1, 2, 3] }, /there would be 3 voters: first run: cordwood member set --copies 3$/);
  const zoned = configOf(3, 'aab', { zones: 2 });
  refuses(zoned, { voters: [1, 2] }, /the voters are in a: first run: cordwood member set --zones 1$/);
  const alone = configOf(1, '', { copies: 1 });
  const members = [{ id: 2, peerAddress: 'host-2:1' }];
  refuses(alone, { voters: [1, 2], members }, /first run: cordwood member set --copies majority$/);
});
