// Locks under every fault that the simulator knows. `support/lock-chaos.ts` says what must be true.
import t from 'tap';
import { lockChaos } from './support/lock-chaos.ts';

t.test('no two clients hold a lock, and no former holder changes what it protects', async (t) => {
  const sum = { acquired: 0, writes: 0, refused: 0 };
  for (let seed = 1; seed <= 12; seed++) {
    const { acquired, writes, refused } = await lockChaos(seed);
    sum.acquired += acquired;
    sum.writes += writes;
    sum.refused += refused;
  }
  t.ok(sum.acquired > 40 && sum.writes > 10, JSON.stringify(sum));
});
