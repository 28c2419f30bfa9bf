import path from 'node:path';
import { pathToFileURL } from 'node:url';
import t from '../support/tap.ts';
import { root } from '../support/root.ts';
import { lint, writeFiles } from './support/lint.ts';
import { testDir } from '../support/test-dir.ts';

const projects = testDir(t);
let count = 0;

/** What a rule says of the files of a project. */
async function complaints(files: Record<string, string>, rule = 'circles'): Promise<string[]> {
  const found = await lint(path.join(projects, String(++count)), files, rule);
  return found.map(({ message }) => message);
}

t.test('imports that lead nowhere back are fine', async (t) => {
  const files = {
    'lib/a.ts': "import { b } from './b.ts'; import type { C } from '../protocol/c.ts'; import 'node:fs';",
    'lib/b.ts': "import { c } from '../protocol/c.ts';",
    'protocol/c.ts': "/**\n * import { a } from '../lib/a.ts';\n */\nexport const c = 1;",
  };
  t.strictSame(await complaints(files), []);
});

t.test('each file of a circle is told the whole of it', async (t) => {
  const files = {
    'bin/a.ts': "import { b } from '../lib/b.ts';",
    'lib/b.ts': "export * from './d/c.ts';",
    'lib/d/c.ts': "import { a } from '../../bin/a.ts';",
    'lib/e.ts': "import { b } from './b.ts';",
  };
  t.strictSame(await complaints(files), [
    'This closes a circle of imports: bin/a.ts > lib/b.ts > lib/d/c.ts > bin/a.ts.',
    'This closes a circle of imports: lib/b.ts > lib/d/c.ts > bin/a.ts > lib/b.ts.',
    'This closes a circle of imports: lib/d/c.ts > bin/a.ts > lib/b.ts > lib/d/c.ts.',
  ]);
});

for (const back of [
  "import type { A } from './a.ts';",
  "import {\n  a,\n} from './a.ts';",
  "export type { A } from './a.ts';",
  "await import('./a.ts');",
  "type A = import('./a.ts').A;",
]) {
  t.test(`a circle is closed by ${JSON.stringify(back)}`, async (t) => {
    t.equal((await complaints({ 'lib/a.ts': "import { b } from './b.ts';", 'lib/b.ts': back })).length, 2);
  });
}

t.test('a file that imports itself is a circle', async (t) => {
  t.equal((await complaints({ 'lib/a.ts': "import { a } from './a.ts';" })).length, 1);
});

t.test('the rules of the core may name each other, and a circle that leaves the core is one', async (t) => {
  const core = {
    'lib/core/a.ts': "import { b } from './b.ts';",
    'lib/core/b.ts': "import { a } from './a.ts';",
  };
  t.strictSame(await complaints(core), []);
  const beyond = {
    'lib/core/b.ts': "import { c } from '../c.ts';",
    'lib/c.ts': "import { a } from './core/a.ts';",
  };
  t.equal((await complaints({ ...core, ...beyond })).length, 2);
});

t.test('a file is judged as it stands in the editor', async (t) => {
  const saved = { 'lib/a.ts': "import { b } from './b.ts';", 'lib/b.ts': '' };
  const cwd = testDir(t);
  writeFiles(cwd, saved);
  const { circles } = await import(pathToFileURL(path.join(root, 'tools/lint/circles.js')).href);
  let count = 0;
  const visitor = circles.create({ cwd, filename: path.join(cwd, 'lib/b.ts'), report: () => count++ });
  visitor.ImportDeclaration({ source: { value: './a.ts' } });
  t.equal(count, 1);
});

t.test('folders of a layer import each other in one direction', async (t) => {
  const files = {
    'lib/node/0-base/loop/turn.ts': "import { a } from '../peers/tls/a.ts';",
    'lib/node/0-base/peers/b.ts': "import type { C } from '../loop/c.ts';",
    'lib/node/node.ts': "import { turn } from './0-base/loop/turn.ts';",
  };
  t.strictSame(await complaints(files, 'folder-circles'), [
    'This closes a circle of folders: lib/node/0-base/loop > lib/node/0-base/peers > lib/node/0-base/loop.',
    'This closes a circle of folders: lib/node/0-base/peers > lib/node/0-base/loop > lib/node/0-base/peers.',
  ]);
  t.strictSame(await complaints(files), [], 'no file is in a circle');
});

t.test('a file directly in a layer is no part of a folder', async (t) => {
  const files = {
    'lib/log/index.ts': "import { a } from './disk/a.ts';",
    'lib/log/disk/a.ts': "import type { Options } from '../log-options.ts';",
    'lib/log/log-options.ts': '',
  };
  t.strictSame(await complaints(files, 'folder-circles'), []);
});
