// Gives tests the output of the builds, and never an output that is older than its sources.
import { spawnSync } from 'node:child_process';
import { readdirSync, statSync } from 'node:fs';
import path from 'node:path';
import { RUNS_SOURCES } from './module-path.ts';
import { root } from './root.ts';

const BUILT_FOLDERS = ['lib', 'protocol', 'bin', 'bench'];
const BUILD_TOOLS = ['tools/prepare.mjs', 'tools/bundle.mjs', 'tools/bundle-library.mjs'];
/** The package also embeds the files of the dashboard. */
const SOURCE_FILE = /\.(ts|js|css|html|svg)$/;
/** Benchmarks write to these folders. */
const NOT_SOURCES = ['node_modules', 'results'];
/** tools/test.mjs checks dist/ once, for all processes of a run. */
const IS_CHECKED = process.env['TEST_DIST_IS_CHECKED'] === '1';

const modifiedMs = (file: string): number =>
  statSync(`${root}/${file}`, { throwIfNoEntry: false })?.mtimeMs ?? -Infinity;

const sourcesIn = (folder: string): string[] =>
  readdirSync(`${root}/${folder}`, { withFileTypes: true }).flatMap((entry) => {
    const name = `${folder}/${entry.name}`;
    if (entry.isDirectory()) return NOT_SOURCES.includes(entry.name) ? [] : sourcesIn(name);
    return SOURCE_FILE.test(name) ? [name] : [];
  });

function isOutdated(output: string, sources: readonly string[]): boolean {
  const builtMs = modifiedMs(output);
  return sources.some((file) => modifiedMs(file) > builtMs);
}

const isDistOutdated = (): boolean =>
  isOutdated('dist/bin/cordwood.js', [...BUILD_TOOLS, ...BUILT_FOLDERS.flatMap(sourcesIn)]);

function runScript(name: string): void {
  const command = `npm run ${name} --silent`;
  const { status, stdout, stderr } = spawnSync(command, { cwd: root, shell: true, encoding: 'utf8' });
  if (status !== 0) throw new Error(`${command} failed:\n${stdout}${stderr}`);
}

/** Returns the path of build/. A test that runs from the sources first brings that directory up to date. */
export function compiledDirectory(): string {
  if (RUNS_SOURCES && isOutdated('build/bundled/tap.js', [...BUILT_FOLDERS, 'test'].flatMap(sourcesIn)))
    runScript('pretest');
  return path.join(root, 'build');
}

/** Builds dist/ if it is missing or older than the sources. */
export function updateDist(): void {
  if (isDistOutdated()) runScript('build');
}

/** Returns the path of dist/, which is what users install. */
export function distDirectory(): string {
  if (RUNS_SOURCES) updateDist();
  // Compiled tests run in parallel, so one of them must not replace dist/ while the others use it.
  else if (!IS_CHECKED && isDistOutdated())
    throw new Error('dist/ is missing or older than the sources. Run `npm run build`.');
  return path.join(root, 'dist');
}
