// @shares-process
// A maintainer finds the tests of a source file from its path.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { root } from '../support/root.ts';

/** Folders whose tests cover the system as a whole, a helper of other tests, or one aspect of their parent folder. */
const WITHOUT_SOURCE = [
  ...['cluster', 'duties', 'sim', 'support'],
  ...['bin/data', 'core/explore', 'core/rules', 'log/recovery/rules', 'server/proxies', 'server/ui/browser'],
];

/** Paths below test/, without the tier and the extension. */
const tests = readdirSync(path.join(root, 'test'), { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.test.ts'))
  .map((file) => file.replaceAll(path.sep, '/').replace(/(\.slow|\.soak)?\.test\.ts$/, ''));

t.test('each folder directly in lib has a folder of tests', async (t) => {
  const untested = readdirSync(path.join(root, 'lib'), { withFileTypes: true })
    .filter((entry) => entry.isDirectory() && !tests.some((test) => test.startsWith(`${entry.name}/`)))
    .map(({ name }) => name);
  t.strictSame(untested, []);
});

t.test('each folder of tests has the path of a source folder', async (t) => {
  const strays = [...new Set(tests.map((test) => path.posix.dirname(test)))]
    .filter((folder) => !WITHOUT_SOURCE.some((name) => `${folder}/`.startsWith(`${name}/`)))
    .filter((folder) => !['lib', '.'].some((parent) => existsSync(path.join(root, parent, folder))));
  t.strictSame(strays, []);
});

t.test('each file on the path of a push has a test of the same name', async (t) => {
  const design = readFileSync(path.join(root, 'docs/internals/design.md'), 'utf8');
  const table = /^To follow a push.*\n\n((?:\|.*\n)+)/m.exec(design)?.[1] ?? '';
  const sources = Array.from(table.matchAll(/`lib\/(.+?)\.ts`/g), ([, name]) => name!);
  t.ok(sources.includes('data/stacks/state/stack-machine'), 'design.md has the table of these files');
  t.strictSame(
    sources.filter((name) => !tests.includes(name)),
    [],
  );
});
