// The commands that a contributor tries first, in a checkout that has neither build/ nor dist/.
import { cpSync, existsSync, symlinkSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { root } from '../support/root.ts';
import { type Finished, start } from '../support/run-program.ts';
import { testDir } from '../support/test-dir.ts';

const runsTypeScript = Boolean(Reflect.get(process.features, 'typescript'));
const newNode = process.env['TEST_NEW_NODE'] ?? (runsTypeScript ? process.execPath : undefined);
const skip = newNode === undefined && 'needs Node 24 in TEST_NEW_NODE';

const checkout = testDir(t);
for (const name of ['lib', 'protocol', 'bin', 'test', 'tools', 'package.json', 'tsconfig.json', '.taprc'])
  cpSync(path.join(root, name), path.join(checkout, name), { recursive: true });
symlinkSync(path.join(root, 'node_modules'), path.join(checkout, 'node_modules'), 'junction');

const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^_?TAP/.test(name)));
const run = (node: string, ...args: string[]): Promise<Finished> =>
  start(node, args, { cwd: checkout, env }).finished;

const UNIT_TEST = 'test/tools/array-patterns.test.ts';
const TAP = 'node_modules/tap/dist/esm/run.mjs';
const PASSED = { code: 0, stdout: /^# \{ total: (\d+), pass: \1 \}$/m };

t.test('node runs a test file without a build', { skip }, async (t) => {
  // The second file starts a node with its log thread, and runs commands in a child process.
  for (const file of [UNIT_TEST, 'test/bin/data/counter.slow.test.ts'])
    t.match(await run(newNode!, file), PASSED, file);
  t.notOk(existsSync(path.join(checkout, 'build')));
});

t.test('tap runs a test file', { skip }, async (t) => {
  t.match(await run(newNode!, TAP, UNIT_TEST), PASSED);
});

t.test('on an older Node, tap says what to run', { skip: runsTypeScript && 'needs Node 20' }, async (t) => {
  t.match(await run(process.execPath, TAP, UNIT_TEST), {
    code: 1,
    stdout: `npm run test:one -- ${UNIT_TEST}`,
  });
});
