import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { compiledDirectory } from '../../support/built.ts';

const STATIC_IMPORT = /^(?:import|export) (?:\{[^}]*\} from |[^=\n]*)["'](\.[^"']+)["'];$/gm;
const DYNAMIC_IMPORT = /\bimport\(["'](\.[^"']+\.js)["']\)/g;

/** A copy of compiled modules and of all that they import, in which code can be changed. Modules are named without `.js`. */
export class ChangedCopy {
  readonly #directory: string;

  /**
   * @param directory must be below the package, so that its dependencies are found
   * @param withServer also copy the modules that are imported on demand, as most of the server is
   */
  constructor(directory: string, modules: readonly string[], withServer = false) {
    const build = compiledDirectory();
    this.#directory = directory;
    writeFileSync(join(directory, 'package.json'), '{"type":"module"}');
    const files = new Set(modules.map((module) => `${module}.js`));
    for (const file of files) {
      // As the compiler wrote it: a bug cannot be put into what tools/bundle-tests.mjs has made.
      const code = readFileSync(join(build, file), 'utf8').replaceAll('../bundled/', '../');
      const imports = [...code.matchAll(STATIC_IMPORT), ...(withServer ? code.matchAll(DYNAMIC_IMPORT) : [])];
      for (const [, path] of imports) files.add(join(dirname(file), path!));
      mkdirSync(dirname(join(directory, file)), { recursive: true });
      writeFileSync(join(directory, file), code);
    }
  }

  /** Replaces a text that occurs exactly once. */
  change(module: string, from: string, to: string): void {
    const file = join(this.#directory, `${module}.js`);
    writeFileSync(file, replacedOnce(readFileSync(file, 'utf8'), from, to));
  }

  load<Exports>(module: string): Promise<Exports> {
    return import(pathToFileURL(join(this.#directory, `${module}.js`)).href) as Promise<Exports>;
  }
}

export function replacedOnce(code: string, from: string, to: string): string {
  const parts = code.split(from);
  if (parts.length !== 2) throw new Error(`not there once: ${from}`);
  return parts.join(to);
}
