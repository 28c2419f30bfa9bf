// REPLICA_SEEDS=1000-2000 runs other seeds; a single one is traced.
import t from 'tap';
import { ReplicaStory } from './support/replica-story.ts';

const [first = 1, last = first] = (process.env['REPLICA_SEEDS'] ?? '1-10').split('-').map(Number);

t.test(
  'identical replicas never become two clusters, and never lose their majority by themselves',
  async (t) => {
    const seen = new Set<string>();
    for (let seed = first; seed <= last; seed++) {
      const story = new ReplicaStory(seed, first === last ? (line) => console.error(line) : undefined);
      t.equal(await story.run().then(() => 'holds', String), 'holds', `seed ${seed}`);
      for (const what of story.counts.keys()) seen.add(what);
    }
    for (const what of ['closed', 'gone for good', 'back empty', 'voters changed', 'begun anew'])
      t.ok(seen.has(what), `${what}: it happened`);
  },
);
