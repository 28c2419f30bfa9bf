// @shares-process
import { readdirSync } from 'node:fs';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import t from '../support/tap.ts';
import { root } from '../support/root.ts';
import { testDir } from '../support/test-dir.ts';
import { writeFiles } from './support/lint.ts';

const { chooseTests, SAFETY_TESTS } = (await import(
  pathToFileURL(path.join(root, 'tools/choose-tests.mjs')).href
)) as {
  chooseTests: (root: string, args: string[], shard?: string) => string[][];
  SAFETY_TESTS: string[];
};

const { recordTimes } = (await import(pathToFileURL(path.join(root, 'tools/test-times.mjs')).href)) as {
  recordTimes: (root: string, measured: Iterable<[string, number]>) => void;
};

const SAFETY_FILES = SAFETY_TESTS.map((name) => `${name}.slow`);
const SHARING = ['a/one', 'a/two'];
const QUICK = [...SHARING, 'a/undeclared'];
const ALL = [...QUICK, ...SAFETY_FILES, 'a/other.slow', 'a/sampled.slow', 'sim/seeds/more.soak'];
const checkout = testDir(t);
writeFiles(checkout, { 'build/test/support/tap.js': '../../bundled/tap.js' });
for (const name of ALL)
  writeFiles(checkout, {
    [`test/${name}.test.ts`]: SHARING.includes(name) ? '// @shares-process\n' : '',
    [`build/test/${name}.test.js`]: '',
  });
writeFiles(checkout, {
  'test/a/sampled.slow.test.ts': "import { checkSeeds } from '../support/sampled-seeds.ts';\n",
});

t.test('only tests that declare it share a process', async (t) => {
  t.strictSame(chooseTests(checkout, []), [SHARING, ['a/undeclared']]);
});

t.test('the pre-commit tier is the quick tests and the safety list', async (t) => {
  t.strictSame(chooseTests(checkout, ['--precommit']).flat().sort(), [...QUICK, ...SAFETY_FILES].sort());
});

t.test('every name on the safety list selects a slow test', async (t) => {
  const slow = readdirSync(path.join(root, 'test'), { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.slow.test.ts'))
    .map((file) => file.replaceAll(path.sep, '/'));
  for (const name of SAFETY_TESTS)
    t.ok(
      slow.some((file) => file === `${name}.slow.test.ts` || file.startsWith(`${name}/`)),
      name,
    );
});

t.test('the soak tier also has the slow tests that sample their seeds', async (t) => {
  t.strictSame(chooseTests(checkout, ['--soaks']).flat(), ['a/sampled.slow', 'sim/seeds/more.soak']);
});

t.test('the processes with the longest recorded times start first', async (t) => {
  writeFiles(checkout, { 'tools/test-times.json': '{ "a/one": 20, "a/undeclared": 99 }' });
  recordTimes(checkout, Object.entries({ 'a/two': 20, 'a/undeclared': 30, 'duties.slow': 50 }));
  t.strictSame(chooseTests(checkout, ['--all']).slice(0, 3), [['duties.slow'], SHARING, ['a/undeclared']]);
});

t.test('each test is in exactly one shard', async (t) => {
  const shards = [1, 2, 3].map((index) => chooseTests(checkout, ['--all'], `${index}/3`));
  t.strictSame(shards.flat(2).sort(), ALL.toSorted());
  t.ok(shards.every((shard) => shard.length > 0));
  for (const shard of ['0/3', '4/3', '2']) t.throws(() => chooseTests(checkout, [], shard), /invalid shard/);
});
