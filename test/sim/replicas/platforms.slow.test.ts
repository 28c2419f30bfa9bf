// @shares-process
// REPLICA_SEEDS=1000-2000 runs other seeds; a single one is traced.
import t from '../../support/tap.ts';
import { EVENTS, replicaRun } from './support/replica-run.ts';
import { sampleSize } from '../../support/sampled-seeds.ts';

const chosen = process.env['REPLICA_SEEDS'];
const [first = 1, last = first] = (chosen ?? `1-${sampleSize(3)}`).split('-').map(Number);
const outcomeOf = (run: Promise<unknown>): Promise<string> => run.then(() => 'holds', String);

t.test('replicas need nobody, whatever starts them and whatever happens to them', async (t) => {
  const trace = chosen !== undefined && first === last ? (line: string) => console.error(line) : undefined;
  for (let seed = first; seed <= last; seed++)
    t.equal(await outcomeOf(replicaRun(seed, { trace })), 'holds', `seed ${seed}`);
});

t.test('every event happens on some platform', { skip: chosen !== undefined }, async (t) => {
  const scenarios: Record<string, readonly string[]> = {
    'PM2 with voters': [
      'rolling update',
      'a file is damaged',
      'only the directories are moved to a new volume',
    ],
    'PM2 with a list': ['all addresses change', 'scale up', 'scale down', 'scale down to one'],
    Deployment: [
      'new processes start before the old ones stop',
      'scale up',
      'scale up',
      'the voters are killed',
    ],
    StatefulSet: [
      'rolling update with new disks',
      'a copy runs beside the original',
      'a host is cut off',
      'scale down to one on separate disks',
    ],
    'a person with hosts': ['the first host is replaced by one at the end of the list', 'restart of all'],
    'a person with terminals': ['a directory is wiped, and its replica starts first', 'two more voters'],
  };
  t.strictSame([...new Set(Object.values(scenarios).flat())].sort(), Object.keys(EVENTS).sort());
  for (const [platform, events] of Object.entries(scenarios))
    t.equal(await outcomeOf(replicaRun(1, { platform, voters: 3, events })), 'holds', platform);
});

t.test('a list of five is shortened to one', { skip: chosen !== undefined }, async (t) => {
  const events = ['scale down to one on separate disks'];
  t.equal(await outcomeOf(replicaRun(4, { platform: 'StatefulSet', voters: 5, events })), 'holds');
});

t.test('a leader that has moved finds a learner that has taken its address', async (t) => {
  t.equal(await outcomeOf(replicaRun(428)), 'holds');
});
