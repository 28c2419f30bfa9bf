// The contract of `queue.work` and `stack.work`: every behaviour that does not depend on attempts, delays, batches or results.
// A new one belongs in this table, unless docs/stacks.md names the difference.
import t from '../support/tap.ts';
import { ENDS } from './support/workers/endings.ts';
import { FAULTS } from './support/workers/faults.ts';
import { KINDS } from './support/workers/kinds.ts';
import { RUNNING } from './support/workers/running.ts';

for (const [behaviour, check] of Object.entries({ ...RUNNING, ...ENDS, ...FAULTS }))
  for (const kind of KINDS) t.test(`${kind.name}: ${behaviour}`, (t) => check(t, kind));
