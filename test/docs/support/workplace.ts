import {
  chmodSync,
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import type { Test } from 'tap';
import { run, start } from '../../support/run-program.ts';
import type { Finished, Running } from '../../support/run-program.ts';
import { root } from '../../support/root.ts';
import { distDirectory } from '../../support/built.ts';
import { modulePath } from '../../support/module-path.ts';

const DIST = distDirectory();

/**
 * An empty directory with the package in dist/ installed in it, as a reader of the documents has after
 * `npm install cordwood`: `cordwood` and `npx cordwood` are commands, `import 'cordwood'` finds the package.
 */
export class Workplace {
  readonly dir: string;
  readonly #env: NodeJS.ProcessEnv;

  private constructor(dir: string, env: NodeJS.ProcessEnv) {
    this.dir = dir;
    this.#env = env;
  }

  /** @param env added to this process's environment */
  static async open(t: Test, env: Readonly<Record<string, string>> = {}): Promise<Workplace> {
    // Not below the package: its own node_modules must not be found.
    const base = mkdtempSync(path.join(tmpdir(), 'cordwood-docs-'));
    t.teardown(() => rmSync(base, { recursive: true, force: true }));
    const dir = path.join(base, 'work');
    const modules = path.join(dir, 'node_modules', 'cordwood');
    mkdirSync(modules, { recursive: true });
    copyFileSync(path.join(root, 'package.json'), path.join(modules, 'package.json'));
    symlinkSync(DIST, path.join(modules, 'dist'));

    const bin = path.join(base, 'bin');
    mkdirSync(bin);
    const self = `exec '${process.execPath}' '${path.join(DIST, 'bin/cordwood.js')}' "$@"`;
    writeScript(path.join(bin, 'cordwood'), self);
    writeScript(
      path.join(bin, 'npx'),
      `[ "$1" = cordwood ] || { echo "npx $1: not in a test" >&2; exit 97; }\nshift\n${self}`,
    );
    if ((await run('curl', ['--version'])).code === null) {
      const standIn = modulePath('test/docs/support/curl.ts');
      writeScript(path.join(bin, 'curl'), `exec '${process.execPath}' '${standIn}' "$@"`);
    }
    const { CORDWOOD_ADDR: _, ...inherited } = process.env;
    const search = `${bin}${path.delimiter}${inherited['PATH'] ?? ''}`;
    // `cordwood dapr` puts its socket into the workplace.
    const own = { NO_COLOR: '1', DAPR_COMPONENTS_SOCKETS_FOLDER: '.' };
    return new Workplace(dir, { ...inherited, ...own, ...env, PATH: search });
  }

  /** Installs one of the packages that this project has. */
  install(name: string): void {
    symlinkSync(path.join(root, 'node_modules', name), path.join(this.dir, 'node_modules', name));
  }

  /** Runs one line of a shell to its end. */
  shell(line: string): Promise<Finished> {
    return this.#finish('bash', ['-o', 'pipefail', '-c', line]);
  }

  /** Runs a module to its end, which must come on its own. */
  module(code: string, args: readonly string[] = []): Promise<Finished> {
    return this.#finish(process.execPath, [this.#write(code), ...args]);
  }

  /** Starts a command that does not end. */
  start(line: string): Running {
    return start('bash', ['-c', `exec ${line}`], { cwd: this.dir, env: this.#env });
  }

  /** Starts a module that does not end. */
  startModule(code: string, args: readonly string[] = []): Running {
    return start(process.execPath, [this.#write(code), ...args], { cwd: this.dir, env: this.#env });
  }

  #finish(program: string, args: readonly string[]): Promise<Finished> {
    const { child, finished } = start(program, args, { cwd: this.dir, env: this.#env });
    child.stdin!.end();
    return finished;
  }

  #write(code: string): string {
    const file = path.join(this.dir, 'program.js');
    // A process that was started earlier may be reading the file right now.
    writeFileSync(`${file}.new`, code);
    renameSync(`${file}.new`, file);
    return file;
  }
}

function writeScript(file: string, body: string): void {
  writeFileSync(file, `#!/bin/sh\n${body}\n`);
  chmodSync(file, 0o755);
}
