// For the few tests whose subject is build output rather than the sources.
import { spawnSync } from 'node:child_process';
import { readdirSync, statSync } from 'node:fs';
import path from 'node:path';
import { RUNS_SOURCES } from './module-path.ts';
import { root } from './root.ts';

const PRODUCT_FOLDERS = ['lib', 'protocol', 'bin'];
const BUILD_TOOLS = ['prepare.mjs', 'bundle.mjs', 'bundle-library.mjs'];

const modifiedMs = (...names: string[]): number =>
  statSync(path.join(root, ...names), { throwIfNoEntry: false })?.mtimeMs ?? -Infinity;

function isOutdated(output: string, folders: readonly string[]): boolean {
  const builtMs = modifiedMs(output);
  return folders.some((folder) =>
    readdirSync(path.join(root, folder), { recursive: true, encoding: 'utf8' }).some(
      (name) => name.endsWith('.ts') && modifiedMs(folder, name) > builtMs,
    ),
  );
}

function runScript(name: string): void {
  const command = `npm run ${name} --silent`;
  const { status, stdout, stderr } = spawnSync(command, { cwd: root, shell: true, encoding: 'utf8' });
  if (status !== 0) throw new Error(`${command} failed:\n${stdout}${stderr}`);
}

/** Returns the path of build/. A test that runs from the sources first brings that directory up to date. */
export function compiledDirectory(): string {
  if (RUNS_SOURCES && isOutdated('build/bundled/tap.js', [...PRODUCT_FOLDERS, 'bench', 'test']))
    runScript('pretest');
  return path.join(root, 'build');
}

/** Returns the path of dist/, which is what users install. A test never gets a build that is older than the sources. */
export function distDirectory(): string {
  const command = 'dist/bin/cordwood.js';
  const hasNewerTool = BUILD_TOOLS.some((name) => modifiedMs('tools', name) > modifiedMs(command));
  if (hasNewerTool || isOutdated(command, PRODUCT_FOLDERS)) {
    // Compiled tests run in parallel, so one of them must not replace dist/ while the others use it.
    if (!RUNS_SOURCES) throw new Error('dist/ is missing or older than the sources. Run `npm run build`.');
    runScript('build');
  }
  return path.join(root, 'dist');
}
