// Every command that a document shows is run, and answers what the document says it answers. The documents of the data
// types, the longest document and the tutorials have files of their own beside this one. So do the procedures
// that need several hosts: secured-setup.slow.test.ts.
import { existsSync, readFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { DATA_DOCUMENTS, NOT_RUN, runDocument, shellBlocks } from './support/shell-blocks.ts';
import { root } from '../support/root.ts';

const ELSEWHERE = new Set([
  ...DATA_DOCUMENTS,
  'docs/engine.md',
  'docs/operations.md',
  'docs/raft-experiments.md',
  'docs/tutorial.md',
]);
const blocks = shellBlocks();

t.test('blocks that are not run', async (t) => {
  const names = new Set(blocks.map(({ name }) => name));
  for (const name of NOT_RUN.keys()) t.ok(names.has(name), `${name} is there`);
  const { scripts } = JSON.parse(readFileSync(path.join(root, 'package.json'), 'utf8')) as {
    scripts: Record<string, string>;
  };
  t.equal(scripts['start'], 'node dist/bin/cordwood.js local up');
  for (const { code, file } of blocks) {
    for (const [, script] of code.matchAll(/npm run ([\w:-]+)/g))
      t.ok(script! in scripts, `${file}: ${script}`);
    for (const [, source] of code.matchAll(/\bbuild\/(\S+)\.js\b/g))
      t.ok(existsSync(path.join(root, `${source}.ts`)), `${file}: ${source}`);
  }
});

for (const file of new Set(blocks.map((block) => block.file)))
  if (!ELSEWHERE.has(file)) t.test(file, (t) => runDocument(t, file));
