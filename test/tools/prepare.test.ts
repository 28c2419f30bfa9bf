import { spawnSync, type SpawnSyncReturns } from 'node:child_process';
import { copyFileSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import type { Test } from 'tap';
import { root } from '../support/root.ts';
import { testDir } from '../support/test-dir.ts';

/** A checkout with a dist/ from which a node may run, and a compiler that writes one file, or fails. */
function checkout(t: Test, built = true): string {
  const compiler = `
    const fs = require('node:fs');
    const out = process.argv[process.argv.indexOf('--outDir') + 1];
    fs.mkdirSync(out + '/bin', { recursive: true });
    fs.writeFileSync(out + '/bin/cordwood.js', fs.readdirSync('dist').join());
    process.exit(Number(process.env.COMPILER_STATUS));
  `;
  const directory = testDir(t, {
    tools: {},
    'package.json': '{"exports":{}}',
    'tsconfig.build.json': '{}',
    node_modules: {
      '@types': { node: { 'package.json': '{}' } },
      typescript: { lib: { 'tsc.js': compiler } },
    },
    dist: built ? { bin: { 'cordwood.js': 'old' }, lib: { 'worker.js': 'old' } } : {},
  });
  for (const file of ['prepare.mjs', 'bundle.mjs', 'bundle-library.mjs'])
    copyFileSync(path.join(root, 'tools', file), path.join(directory, 'tools', file));
  return directory;
}

function prepare(
  directory: string,
  npmCommand: string,
  compilerStatus = 0,
  more = {},
): SpawnSyncReturns<string> {
  const env = { ...process.env, npm_command: npmCommand, COMPILER_STATUS: String(compilerStatus), ...more };
  return spawnSync(process.execPath, ['tools/prepare.mjs'], { cwd: directory, env, encoding: 'utf8' });
}

const command = (directory: string): string => path.join(directory, 'dist/bin/cordwood.js');

t.test('a build replaces dist/ as a whole, when it is complete', async (t) => {
  const directory = checkout(t);
  t.match(prepare(directory, 'ci'), { status: 0 });
  t.equal(readFileSync(command(directory), 'utf8'), 'bin,lib', 'the old files were there until then');
  t.strictSame(readdirSync(path.join(directory, 'dist')), ['bin']);
  t.strictSame(
    readdirSync(directory).filter((name) => name.startsWith('dist')),
    ['dist'],
  );
  if (process.platform !== 'win32')
    t.equal(statSync(command(directory)).mode & 0o111, 0o111, 'npx can run it');
});

t.test('a build that fails leaves dist/ as it was', async (t) => {
  const directory = checkout(t);
  t.match(prepare(directory, 'ci', 2), { status: 1 });
  t.equal(readFileSync(command(directory), 'utf8'), 'old');
  t.strictSame(
    readdirSync(directory).filter((name) => name.startsWith('dist')),
    ['dist'],
  );
});

t.test('npx runs the command that is there, and builds it only where there is none', async (t) => {
  const built = checkout(t);
  t.match(prepare(built, 'exec'), { status: 0 });
  t.equal(readFileSync(command(built), 'utf8'), 'old');
  const fresh = checkout(t, false);
  t.match(prepare(fresh, 'exec'), { status: 0 });
  t.equal(readFileSync(command(fresh), 'utf8'), '');
});

t.test('npm pack builds, unless it is to ignore scripts', async (t) => {
  const directory = checkout(t);
  t.match(prepare(directory, 'pack', 0, { npm_config_ignore_scripts: 'true' }), { status: 0 });
  t.equal(readFileSync(command(directory), 'utf8'), 'old');
  t.match(prepare(directory, 'pack', 0, { npm_config_ignore_scripts: '' }), { status: 0 });
  t.equal(readFileSync(command(directory), 'utf8'), 'bin,lib');
});

t.test('without development tools, an install continues, but no package is made', async (t) => {
  for (const lacking of ['node_modules', 'node_modules/@types']) {
    // What is in dist/ may be from other sources.
    const directory = checkout(t);
    rmSync(path.join(directory, lacking), { recursive: true });
    t.match(prepare(directory, 'pack'), { status: 1, stderr: /cannot build the package/ }, lacking);
    t.match(prepare(directory, 'publish'), { status: 1, stderr: /cannot build the package/ }, lacking);
    t.match(prepare(directory, 'ci'), { status: 0 }, lacking);
  }
});
