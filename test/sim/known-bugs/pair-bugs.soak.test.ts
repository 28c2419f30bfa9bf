// Loading the server and BullMQ takes longer than finding a bug. So one copy of the code has all these bugs, and a
// global variable says which of them is switched on.
import t from '../../support/tap.ts';
import { messageOf } from '../../../protocol/errors.ts';
import { testDir } from '../../support/test-dir.ts';
import type * as Events from '../pairs/events.ts';
import type * as Runner from '../pairs/pair-run.ts';
import type { Workload } from '../pairs/workload.ts';
import { ChangedCopy } from './changed-copy.ts';
import { pairBugs } from './pair-bugs.ts';

/** These bugs need no rare coincidence. */
const SEEDS = 10;
const EVENTS = 'test/sim/pairs/events';
const RUNNER = 'test/sim/pairs/pair-run';

const copy = new ChangedCopy(
  testDir(t),
  [EVENTS, RUNNER, ...pairBugs.map(({ file }) => `test/${file}`)],
  true,
);
for (const [number, { change }] of pairBugs.entries())
  for (const [file, from, to] of change)
    copy.change(`lib/${file}`, from, `(globalThis.pairBug === ${number} ? (${to}) : (${from}))`);
const { events } = await copy.load<typeof Events>(EVENTS);
const { runPair } = await copy.load<typeof Runner>(RUNNER);

for (const [number, bug] of pairBugs.entries())
  t.test(bug.name, async (t) => {
    Object.assign(globalThis, { pairBug: number });
    const { workloads } = await copy.load<{ workloads: Workload[] }>(`test/${bug.file}`);
    const workload = workloads.find(({ name }) => name === bug.workload)!;
    const event = events.find(({ name }) => name === bug.event)!;
    const { foundBy = 1 } = bug;
    for (let seed = foundBy; seed < foundBy + SEEDS; seed++) {
      const error = await runPair({ workload, event }, seed).then(() => null, messageOf);
      if (error === null) continue;
      t.match(error, bug.failure, `found with seed ${seed}`);
      return;
    }
    t.fail(`not found within ${SEEDS} seeds`);
  });
