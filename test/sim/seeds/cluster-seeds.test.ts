import t from 'tap';
import { faultNames } from '../../../lib/testing/cluster/nemesis.ts';
import { runSeeds } from '../support/seeds.ts';

// Stories of whole clusters that every run of the tests tells. The slow tests have more.
const COUNT = 60;
const happened = await runSeeds(t, 'cluster', 1, COUNT);

t.ok(happened.get('operations')! > COUNT * 40, `${happened.get('operations')} operations`);
for (const name of faultNames) t.ok(happened.get(name)! > 0, `fault: ${name}`);
const events = [
  'terms led',
  'starts',
  'quarantines',
  'snapshots installed',
  'changes of members',
  'connections of another version',
];
for (const name of events) t.ok(happened.get(name)! > 0, `${happened.get(name)} ${name}`);
