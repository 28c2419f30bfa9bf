// The commands that a contributor tries first, in a checkout that has neither build/ nor dist/.
import { cpSync, existsSync, symlinkSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { root } from '../support/root.ts';
import { type Finished, start } from '../support/run-program.ts';
import { testDir } from '../support/test-dir.ts';

const checkout = testDir(t);
for (const name of ['lib', 'protocol', 'bin', 'test', 'tools', 'package.json', 'tsconfig.json', '.taprc'])
  cpSync(path.join(root, name), path.join(checkout, name), { recursive: true });
symlinkSync(path.join(root, 'node_modules'), path.join(checkout, 'node_modules'), 'junction');

const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^_?TAP/.test(name)));
const run = (...args: string[]): Promise<Finished> =>
  start(process.execPath, args, { cwd: checkout, env }).finished;

const UNIT_TEST = 'test/tools/array-patterns.test.ts';
const TAP = 'node_modules/tap/dist/esm/run.mjs';
const PASSED = { code: 0, stdout: /^# \{ total: (\d+), pass: \1 \}$/m };

t.test('node runs a test file without a build', async (t) => {
  // The second file starts a node with its log thread, and runs commands in a child process.
  for (const file of [UNIT_TEST, 'test/bin/data/counter.slow.test.ts'])
    t.match(await run(file), PASSED, file);
  t.notOk(existsSync(path.join(checkout, 'build')));
});

t.test('tap runs a test file', async (t) => {
  t.match(await run(TAP, UNIT_TEST), PASSED);
});
