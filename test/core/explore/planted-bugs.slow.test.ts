import { join } from 'node:path';
import t from '../../support/tap.ts';
import { coreBugs } from '../../sim/known-bugs/core-bugs.ts';
import { testDir } from '../../support/test-dir.ts';
import { OUT_OF_SCOPE, PLANTED_BUGS } from './planted-bugs.ts';
import { SCOPES } from './scopes.ts';
import { searchWithBug } from './search-with-bug.ts';

const directory = testDir(t);

t.test('each scope has a planted bug', async (t) => {
  t.strictSame(new Set(PLANTED_BUGS.map(({ scope }) => scope)), new Set(Object.keys(SCOPES)));
});

t.test('each bug of the core simulator is planted here too, or has a reason', async (t) => {
  const excused = Object.values(OUT_OF_SCOPE).flat();
  const planted = new Set(PLANTED_BUGS.map(({ name }) => name));
  const others = coreBugs.map(({ name }) => name).filter((name) => !planted.has(name));
  t.strictSame(others.sort(), excused.sort());
});

for (const [number, bug] of PLANTED_BUGS.entries())
  t.test(bug.name, async (t) => {
    const { failure, depth } = await searchWithBug(bug, join(directory, `${number}.mjs`));
    t.equal(failure?.invariant, bug.breaks, `"${bug.scope}" fails, at depth ${depth}`);
  });

t.test('a failure is shown as its shortest timeline', async (t) => {
  const bug = PLANTED_BUGS.find(
    ({ name, scope }) =>
      name === 'a damaged node that knows its end votes for any log' &&
      scope === 'damage to both copies of an entry',
  )!;

  const { failure } = await searchWithBug(bug, join(directory, 'timeline.mjs'));
  t.strictSame(failure?.timeline.split('\n'), [
    'A log is shown as the terms of its entries, and "c" marks a configuration. At first:',
    '    node 1: leader in term 1, log [1 1], commit 2',
    '    node 2: follower in term 1, log [1 1], commit 1',
    '    node 3: follower in term 1, log [1], commit 1',
    ' 1. node 1 restarts with a damaged log whose end is known',
    '      now follower in term 1, log [], commit 0, damaged log [1 1], in quarantine (rebuild)',
    ' 2. node 3 campaigns',
    '      now candidate in term 2, log [1], commit 1',
    '      to node 1: vote request (term 2, last entry 1 of term 1)',
    '      to node 2: vote request (term 2, last entry 1 of term 1)',
    ' 3. node 1 receives from node 3: vote request (term 2, last entry 1 of term 1)',
    '      now follower in term 2, log [], commit 0, damaged log [1 1], in quarantine (rebuild)',
    '      to node 3: vote granted (term 2)',
    ' 4. node 3 receives from node 1: vote granted (term 2)',
    '      now leader in term 2, log [1 2], commit 1',
    '      to node 1: append (term 2, [1 2] after entry 1, commit 1)',
    '      to node 2: append (term 2, [1 2] after entry 1, commit 1)',
    'Violated: leader completeness: node 3 leads term 2 with the log [1 2], but [1 1] was committed in term 1',
  ]);
});
