import t from '../../support/tap.ts';
import { clusterBugs, voterBugs } from './cluster-bugs.ts';
import { damagedVoter } from './damaged-voter.ts';
import { findBugs } from './find-bugs.ts';

findBugs(t, { module: 'test/sim/support/stack-chaos', name: 'stackChaos' }, clusterBugs);
findBugs(t, { module: 'test/sim/known-bugs/damaged-voter', name: 'damagedVoter' }, voterBugs);

t.test('without a bug, the faults of damagedVoter do no harm', async (t) => {
  for (let seed = 1; seed <= 5; seed++) await t.resolves(damagedVoter(seed), `seed ${seed}`);
});
