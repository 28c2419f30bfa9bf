import { realpathSync } from 'node:fs';
import t from '../support/tap.ts';
import { honoursOpenFlags } from '../../lib/log/disk/file-system.ts';
import { testDir } from '../support/test-dir.ts';
import { driverBugs } from './driver/bugs.ts';
import { auditThreadStore } from './log/audit-thread.ts';
import { logBugs, threadBugs } from './log/bugs.ts';
import type { DutyCase } from './support/duty-case.ts';
import { sourceWith } from './support/planted-bug.ts';
import { SourceLoader } from './support/source-loader.ts';
import { lacksStrace } from './support/strace.ts';

/** Such an error suggests that the bug no longer fits the code around it, and not that a case has detected it. */
const MISFIT = /ReferenceError|SyntaxError|is not a function|Build failed/;

/** Returns how the first case fails; null if all pass. */
async function firstFailure(cases: readonly DutyCase[]): Promise<string | null> {
  for (const { name, run } of cases) {
    const failure = await run().then(() => null, String);
    if (failure !== null) return `${name}: ${failure}`;
  }
  return null;
}

t.test('the cases of each duty detect its bugs in the driver and the log', async (t) => {
  const loader = new SourceLoader<{ allCases: readonly DutyCase[] }>('test/duties/support/all-cases.ts');
  t.equal(await firstFailure(loader.unchanged.allCases), null, 'all cases pass without a bug');
  for (const bug of [...logBugs, ...driverBugs]) {
    const { allCases } = loader.loadWith(bug.file, sourceWith(bug));
    const failure = await firstFailure(allCases.filter(({ duty }) => duty === bug.duty));
    t.ok(failure !== null && !MISFIT.test(failure), `${bug.duty}: ${bug.name}`, { failure });
  }
});

t.test(
  'the contract detects bugs in the log thread and the real disk',
  { skip: lacksStrace() },
  async (t) => {
    const directory = realpathSync(testDir(t));
    for (const [i, bug] of threadBugs.entries()) {
      // Those bugs are in direct writes. system-calls.slow.test.ts fails if CI has none.
      if (bug.file.endsWith('node-disk.ts') && !honoursOpenFlags(directory)) continue;
      await t.rejects(
        auditThreadStore(`${directory}/${i}`, bug),
        /AssertionError/,
        `${bug.duty}: ${bug.name}`,
      );
    }
  },
);
