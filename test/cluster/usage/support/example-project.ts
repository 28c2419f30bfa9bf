// A temporary project in which examples run with other people's packages. With APPS_PROJECT, it is kept for the next run.
import { spawnSync } from 'node:child_process';
import fs from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import t from '../../../support/tap.ts';
import { root } from '../../../support/root.ts';
import { type Finished, start } from '../../../support/run-program.ts';

export const scratch: string = fs.mkdtempSync(path.join(tmpdir(), 'cordwood-apps-'));
const project = process.env['APPS_PROJECT'] ?? scratch;
export const modules: string = path.join(project, 'node_modules');
t.teardown(() => fs.rmSync(scratch, { recursive: true, force: true }));

function npm(cwd: string, ...args: string[]): string {
  const { status, stdout, stderr } = spawnSync(
    'npm',
    [...args, '--no-audit', '--no-fund', '--ignore-scripts'],
    { cwd, encoding: 'utf8' },
  );
  if (status !== 0) throw new Error(stderr);
  return stdout;
}

let tarball: string | undefined;

/** Installs these packages unless they are there, and the packed build of this checkout. */
export function install(...packages: readonly string[]): void {
  const missing = packages.filter((spec) => !fs.existsSync(path.join(modules, spec.replace(/@\d+$/, ''))));
  if (tarball !== undefined && missing.length === 0) return;
  tarball ??= path.join(scratch, npm(root, 'pack', '--pack-destination', scratch).trim().split('\n').at(-1)!);
  fs.mkdirSync(project, { recursive: true });
  const manifest = path.join(project, 'package.json');
  if (!fs.existsSync(manifest)) fs.writeFileSync(manifest, '{ "private": true }');
  npm(project, 'install', `cordwood@file:${tarball}`, ...missing);
}

/** Copies an example into the project, and returns a function that runs a script of Node there. */
export function open(
  example: string,
  env: NodeJS.ProcessEnv = {},
  copy: string = example,
): { dir: string; node: (...args: string[]) => Promise<Finished> } {
  const dir = path.join(project, copy);
  fs.rmSync(dir, { recursive: true, force: true });
  fs.cpSync(path.join(root, 'examples', example), dir, { recursive: true });
  if (!fs.existsSync(path.join(dir, 'package.json')))
    fs.writeFileSync(path.join(dir, 'package.json'), '{ "private": true, "type": "module" }');
  return {
    dir,
    node: (...args) => start(process.execPath, args, { cwd: dir, env: { ...process.env, ...env } }).finished,
  };
}

/** Returns what the web application in `dir` has done of one kind, such as the recipients of its mails. */
export function doneIn(dir: string, kind: string): string[] {
  const log = path.join(dir, 'done.log');
  const lines = fs.existsSync(log) ? fs.readFileSync(log, 'utf8').split('\n') : [];
  return lines.flatMap((line) => (line.startsWith(`${kind} `) ? [line.slice(kind.length + 1)] : []));
}
