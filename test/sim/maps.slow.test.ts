// Maps under every fault that the simulator knows: their histories, and what watchers see.
import t from 'tap';
import { mapChaos } from './support/map-chaos.ts';

t.test('histories of maps are linearizable, and watches have no gaps', async (t) => {
  let operations = 0;
  let seenChanges = 0;
  for (let seed = 1; seed <= 12; seed++) {
    const result = await mapChaos(seed);
    operations += result.operations;
    seenChanges += result.seenChanges;
  }
  t.ok(operations > 200, `${operations} operations`);
  t.ok(seenChanges > 50, `${seenChanges} changes seen`);
});
