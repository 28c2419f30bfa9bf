// @shares-process
// docs/openapi.json and the tables of docs/http.md say what the tables of operations say.
// UPDATE_DOCS=1 writes them again.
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
  else t.strictSame(before, JSON.parse(now), 'UPDATE_DOCS=1 rewrites it');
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
  else t.equal(before, now, 'UPDATE_DOCS=1 rewrites the tables');
});
