// @shares-process
import { readFileSync } from 'node:fs';
import t from '../support/tap.ts';
import { RaftCore } from '../../lib/core/raft-core.ts';
import { root } from '../support/root.ts';
import { driverBugs } from './driver/bugs.ts';
import { logBugs, threadBugs } from './log/bugs.ts';
import { allCases } from './support/all-cases.ts';
import { sourceWith } from './support/planted-bug.ts';

const page = readFileSync(`${root}/docs/internals/consensus.md`, 'utf8');
const section = page
  .split('\n## ')
  .find((text) => text.startsWith('What the driver and the log owe the core'))!;
const rows = new Map([...section.matchAll(/^\| `([a-z ]+)` \|(.*)/gm)].map(([, duty, row]) => [duty!, row!]));
const bugs = [...logBugs, ...threadBugs, ...driverBugs];

t.test('consensus.md lists exactly the duties that have cases and planted bugs', async (t) => {
  for (const list of [allCases, bugs])
    t.strictSame(new Set(list.map(({ duty }) => duty)), new Set(rows.keys()));
});

t.test('each bug fits code that its duty names', async (t) => {
  for (const bug of bugs) sourceWith(bug);
  t.strictSame(
    bugs.filter(({ duty, file }) => !rows.get(duty)?.includes(file)),
    [],
  );
});

t.test('the list covers every input of the core, and every rule names its duties', async (t) => {
  t.strictSame(
    Object.getOwnPropertyNames(RaftCore.prototype).filter((name) => !section.includes(`\`${name}\``)),
    [],
  );
  for (const rule of page.split('\n### ').filter((text) => text.includes('**Assumes'))) {
    const named = /^\[Duties\]\S+: `(.*)`\./m.exec(rule)?.[1]!.split('`, `');
    t.ok(
      named?.every((duty) => rows.has(duty)),
      rule.split('\n')[0]!,
    );
  }
});
