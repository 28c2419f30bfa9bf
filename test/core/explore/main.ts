/** Searches scopes, or looks for planted bugs, and prints the timelines. The tests in this folder run the same searches. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { programOptions } from '../../support/program-options.ts';
import { PLANTED_BUGS } from './planted-bugs.ts';
import { SCOPES } from './scopes.ts';
import { searchWithBug } from './search-with-bug.ts';
import { search, type SearchResult } from './search.ts';

const USAGE = `node test/core/explore/main.ts [--scope TEXT] [--bug TEXT]

--scope  only the scopes whose names contain this text
--bug    plant each bug of those scopes whose name contains this text, and print how the search finds it
`;
const { values } = programOptions(USAGE, { scope: { type: 'string', default: '' }, bug: { type: 'string' } });
const scopes = Object.entries(SCOPES).filter(([name]) => name.includes(values.scope));
const bugs = PLANTED_BUGS.filter(
  ({ name, scope }) => scope.includes(values.scope) && name.includes(values.bug ?? ''),
);

if (bugs.length === 0) {
  process.stderr.write('no name matches: scopes.ts and planted-bugs.ts list the names\n');
  process.exitCode = 2;
} else if (values.bug === undefined) {
  for (const [name, scope] of scopes) report(name, search(scope), false);
} else {
  const directory = mkdtempSync(join(tmpdir(), 'cordwood-explore-'));
  process.on('exit', () => rmSync(directory, { recursive: true }));
  for (const [number, bug] of bugs.entries())
    report(bug.name, await searchWithBug(bug, join(directory, `${number}.mjs`)), true);
}

function report(name: string, { states, depth, failure }: SearchResult, mustFail: boolean): void {
  process.stdout.write(
    `${name}: ${states} states, depth ${depth}\n${failure === null ? '' : `${failure.timeline}\n\n`}`,
  );
  if ((failure !== null) !== mustFail) process.exitCode = 1;
}
