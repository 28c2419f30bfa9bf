// @shares-process
/** Only the soak tests plant these bugs. This test notices much earlier that a bug no longer fits the code. */
import { readFileSync } from 'node:fs';
import t from '../../support/tap.ts';
import { replacedOnce } from './changed-copy.ts';
import { clusterBugs, voterBugs } from './cluster-bugs.ts';
import { lockBugs } from './lock-bugs.ts';
import { pairBugs } from './pair-bugs.ts';
import { queueBugs } from './queue-bugs.ts';
import { replicaBugs } from './replica-bugs.ts';
import { timeBugs } from './time-bugs.ts';
import { waitingBugs } from './waiting-bugs.ts';
import { compiledDirectory } from '../../support/built.ts';

const bugs = [
  ...[clusterBugs, voterBugs, lockBugs, queueBugs, replicaBugs, timeBugs, waitingBugs]
    .flat()
    .map(({ name, file, change }) => ({ name, change: change.map((texts) => [file, ...texts] as const) })),
  ...pairBugs,
];
const build = compiledDirectory();
const compiled = (file: string): string => readFileSync(`${build}/lib/${file}.js`, 'utf8');

t.test('the text that a planted bug replaces occurs exactly once', async (t) => {
  for (const { name, change } of bugs) {
    const changed = new Map<string, string>();
    t.doesNotThrow(() => {
      for (const [file, from, to] of change)
        changed.set(file, replacedOnce(changed.get(file) ?? compiled(file), from, to));
    }, name);
  }
});
