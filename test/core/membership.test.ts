// @shares-process
import t from '../support/tap.ts';
import { Trio } from './support/trio.ts';

t.test('a voter that is named twice counts once', async (t) => {
  const trio = new Trio(false);
  const leader = trio.lead();
  const { members } = leader.config;
  const target = { voters: [1, 2, 2, 3, 2], learners: [4, 4, 2], members };
  t.type(leader.proposeConfig(target, leader.configIndex), 'number');
  t.match(leader.config, { voters: [1, 2, 3], outgoing: [1, 2, 3], learners: [4] });
  t.equal(leader.config.voters.length, 3);
});

t.test('the number of copies changes by joint consensus, and each half keeps its own', async (t) => {
  const trio = new Trio(false);
  const leader = trio.lead();
  const { voters, members } = leader.config;
  const target = { voters, learners: [], members };
  t.type(leader.proposeConfig({ ...target, copies: 3 }, leader.configIndex), 'number');
  t.match(leader.config, { voters, outgoing: voters, copies: 3 });
  trio.settle();
  t.strictSame([leader.config.outgoing, leader.config.copies], [[], 3]);

  t.type(leader.proposeConfig({ ...target, copies: 'majority' }, leader.configIndex), 'number');
  t.match(leader.config, { outgoing: voters, outgoingCopies: 3 });
  t.notOk('copies' in leader.config);
  trio.settle();
  t.notOk('copies' in leader.config || 'outgoingCopies' in leader.config);
});

t.test('a configuration that could never commit a write or elect a leader is refused', async (t) => {
  const leader = new Trio(false).lead();
  const { voters, members, learners } = leader.config;
  const refuses = (change: object): boolean =>
    leader.proposeConfig({ voters, members, learners, ...change }, leader.configIndex) === 'unsafeCopies';
  t.ok(refuses({ copies: 4 }), 'more copies than voters');
  t.ok(refuses({ copies: 1 }), 'one copy');
  t.ok(refuses({ zones: 2 }), 'no voter is in a zone');
  const inOneZone = members.map((member) => ({ ...member, zone: 'a' }));
  t.ok(refuses({ zones: 2, members: inOneZone }), 'all voters are in one zone');
});
