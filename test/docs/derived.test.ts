// @shares-process
// docs/openapi.json and the tables of docs/http.md say what the tables of operations say, and the manual's lists of
// methods what their docstrings say. UPDATE_DOCS=1 writes them again.
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { format } from 'oxfmt';
import t from '../support/tap.ts';
import { root } from '../support/root.ts';
import {
  type Description,
  manualOf,
  SERVED_TABLES,
  withDerived,
  pathWordOf,
} from './support/derived-http.ts';
import { readDocument } from './support/fences.ts';

const updates = process.env['UPDATE_DOCS'] === '1';

t.test('openapi.json describes the operations of the tables', async (t) => {
  const file = path.join(root, 'docs/openapi.json');
  const before = JSON.parse(readDocument('docs/openapi.json')) as Description;
  const now = withDerived(before);
  if (updates) writeFileSync(file, (await format(file, now, JSON.parse(readDocument('.oxfmtrc.json')))).code);
  else t.strictSame(before, JSON.parse(now), 'UPDATE_DOCS=1 writes it anew');
  const ids = now.match(/"operationId":"\w+"/g)!;
  t.equal(new Set(ids).size, ids.length, 'no two requests have the same operationId');
});

t.test('http.md lists the requests of each table', async (t) => {
  const before = readDocument('docs/http.md');
  let now = before;
  for (const table of SERVED_TABLES) {
    const rows = `(?:\\| \`\\w+ /v1/${pathWordOf(table)}\\b.*\\n)+`;
    const old = new RegExp(`\\| request \\| answer \\|\\n\\|---\\|---\\|\\n${rows}`);
    t.match(before, old, table.keeps);
    now = now.replace(old, () => `${manualOf(table)}\n`);
  }
  if (updates) writeFileSync(path.join(root, 'docs/http.md'), now);
  else t.equal(before, now, 'UPDATE_DOCS=1 writes the tables anew');
});

/** The pages that list the methods of a handle, with the file of its class. */
const HANDLES = {
  'docs/counters.md': 'lib/data/counters/client/counter.ts',
  'docs/locks.md': 'lib/data/locks/client/lock.ts',
  'docs/map.md': 'lib/data/maps/client/replicated-map.ts',
};
/** The first list of a page whose items begin with a call. */
const METHOD_LIST = /^(?:- `\w+\(.*\)`: .*\n(?: {2}.*\n)*)+/m;
const METHOD =
  /^ {2}\/\*\*((?:(?!\*\/)[^])*)\*\/\n {2}(?!constructor)(?:async )?\*?(\w+)(?:<[^>(]+>)?\(([^]*?)\): /gm;

/** Returns an item for each public method that is not deprecated: its parameters, and the first sentence of its docstring. */
function methodItems(source: string): string[] {
  return [...source.matchAll(METHOD)]
    .filter(([, docstring]) => !/@internal|@deprecated/.test(docstring!))
    .map(([, docstring, name, parameters]) => {
      const names = [...parameters!.matchAll(/(?:^|,)\s*(\w+)(?:\??:| =)/g)].map(([, one]) => one!);
      const [first = ''] = docstring!
        .replace(/\s*\n\s*\*?\s*/g, ' ')
        .trim()
        .split(/\.(?: |$)/);
      const item = `- \`${name}(${names.join(', ')})\`: ${first[0]!.toLowerCase()}${first.slice(1)}`;
      return `${item.replace(/^(?=.{101})(.{1,100}) /, '$1\n  ')}\n`;
    });
}

t.test('the manual lists the methods of each handle', async (t) => {
  for (const [page, source] of Object.entries(HANDLES)) {
    const before = readDocument(page);
    t.match(before, METHOD_LIST, page);
    const now = before.replace(METHOD_LIST, () => methodItems(readDocument(source)).join(''));
    if (updates) writeFileSync(path.join(root, page), now);
    else t.equal(before, now, 'UPDATE_DOCS=1 writes the list anew');
  }
});
