import t from 'tap';
import { waitingStory } from './support/waiting-story.ts';

t.test('callers that wait, give up and repeat elsewhere lose no value, no job and no lock', async (t) => {
  const results = [];
  for (let seed = 1; seed <= 10; seed++) results.push(await waitingStory(seed));
  for (const what of ['repeated', 'taken', 'held'] as const) {
    const count = results.reduce((sum, result) => sum + result[what], 0);
    t.ok(count > 30, `${count} ${what}`);
  }
});
