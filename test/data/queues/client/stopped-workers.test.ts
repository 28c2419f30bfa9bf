// The workers that build on that of a queue.
import { checkCollected, ENDINGS, type Start } from '../../../client/support/workers/collected.ts';
import t from '../../../support/tap.ts';

const WORKERS: Record<string, Start> = {
  workflow: (client, onError, signal) => client.workflow('w', () => 1).work({ onError, signal }),
  cron: (client, handler, signal) => client.cron('0 0 1 1 *', { name: 'cron', signal }, handler),
};

for (const [name, start] of Object.entries(WORKERS))
  for (const ending of ENDINGS)
    t.test(`a ${name} worker is garbage collected after ${ending}`, (t) =>
      checkCollected(t, start, ending, name === 'cron'),
    );
