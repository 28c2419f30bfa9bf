// @shares-process
// `npm run soak -- --kind mishaps` runs all cases, with new seeds.
import t from '../../support/tap.ts';
import { type Case, caseOf, nameOf, runMishap } from './mishap-run.ts';
import { sampledSeeds } from '../../support/sampled-seeds.ts';

/** Each needs a rule that none of the others does. */
const CHOSEN: readonly (readonly [
  Case['file'],
  Case['mishap'],
  Case['victims'],
  Case['state'],
  seed: number,
])[] = [
  ['segments', 'deleted', 'all three', 'running', 1],
  ['segments', 'deleted', 'all three', 'about to stop', 2],
  ['segments', 'deleted', 'all three', 'stopped', 282],
  ['snapshots', 'deleted', 'a single node', 'running', 3],
  ['snapshots', 'newer', 'a single node', 'stopped', 4],
  ['vote', 'deleted', 'a single node', 'killed', 5],
  ['vote', 'unreadable', 'all three', 'killed', 14],
  ['page files', 'cut', 'a single node', 'killed', 6],
  ['page files', 'emptied', 'a single node', 'killed', 10],
  ['pages/', "another node's", 'all three', 'stopped', 7],
  ['pages/', 'newer', 'a single node', 'stopped', 8],
  ['pages/', 'newer', 'all three', 'killed', 37],
  ['peers', 'cut', 'all three', 'stopped', 82],
  ['merged/', 'older', 'a single node', 'stopped', 9],
  ['merged/', 'deleted', 'all three', 'stopped', 86],
];

t.test('the acknowledged value or an error, and everything once the files are back', async (t) => {
  for (const [file, mishap, victims, state, seed] of CHOSEN) {
    const what = { file, mishap, victims, state };
    await t.resolves(runMishap(what, seed), nameOf(what));
  }
  for (const seed of sampledSeeds(1, 6))
    await t.resolves(runMishap(caseOf(seed), seed), nameOf(caseOf(seed)));
});

t.test('after a rewind, a node whose calls fail does not call itself healthy', async (t) => {
  const what = {
    file: 'page files',
    mishap: 'unreadable',
    victims: 'a single node',
    state: 'running',
  } as const;
  t.ok((await runMishap(what, 541918822)) > 0);
});
