// Queues under every fault that the simulator knows: each command by rules from outside, and their histories.
import t from 'tap';
import { queueStory } from './support/queue-story.ts';

t.test(
  'no job is lost, has two holders or loses its place, and groups keep their turns and limits',
  async (t) => {
    let operations = 0;
    let checked = 0;
    const seen = { priorities: 0, turns: 0, limits: 0 };
    for (let seed = 1; seed <= 12; seed++) {
      const result = await queueStory(seed);
      operations += result.operations;
      checked += result.checked;
      for (const rule of ['priorities', 'turns', 'limits'] as const) seen[rule] += result.seen[rule];
    }
    t.ok(operations > 100, `${operations} operations in histories`);
    t.ok(checked > 200, `${checked} commands checked`);
    t.ok(Math.min(...Object.values(seen)) > 20, JSON.stringify(seen));
  },
);
