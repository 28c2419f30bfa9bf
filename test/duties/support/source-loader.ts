import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { compileFunction } from 'node:vm';
import { transformSync } from 'esbuild';
import { root } from '../../support/root.ts';

interface Module {
  exports: unknown;
}

type Body = (module: Module, require: (specifier: string) => unknown, meta: object) => void;

const requirePackage = createRequire(join(root, 'package.json'));

/**
 * Runs the sources with one file changed. Each file is compiled once, and only the modules that depend on the changed one
 * run again. A copy or a bundle of the driver for each planted bug would take twenty times as long.
 */
export class SourceLoader<Exports> {
  /** The exports of the entry module without any change. */
  readonly unchanged: Exports;
  readonly #entry: string;
  readonly #bodies = new Map<string, Body>();
  readonly #modules = new Map<string, Module>();
  readonly #importers = new Map<string, Set<string>>();

  /** Paths are relative to the package. */
  constructor(entry: string) {
    this.#entry = join(root, entry);
    this.unchanged = this.#load(this.#entry, this.#modules, this.#bodies) as Exports;
  }

  loadWith(file: string, source: string): Exports {
    const path = join(root, file);
    const affected = new Set([path]);
    for (const one of affected) for (const importer of this.#importers.get(one) ?? []) affected.add(importer);
    const modules = new Map([...this.#modules].filter(([one]) => !affected.has(one)));
    return this.#load(
      this.#entry,
      modules,
      new Map(this.#bodies).set(path, compile(path, source)),
    ) as Exports;
  }

  #load(path: string, modules: Map<string, Module>, bodies: Map<string, Body>): unknown {
    if (modules.has(path)) return modules.get(path)!.exports;
    const module = { exports: {} };
    modules.set(path, module);
    if (!bodies.has(path)) bodies.set(path, compile(path, readFileSync(path, 'utf8')));
    const require = (specifier: string): unknown => {
      if (!specifier.startsWith('.')) return requirePackage(specifier);
      const imported = join(dirname(path), specifier);
      this.#importers.set(imported, (this.#importers.get(imported) ?? new Set<string>()).add(path));
      return this.#load(imported, modules, bodies);
    };
    bodies.get(path)!(module, require, { url: pathToFileURL(path).href, dirname: dirname(path) });
    return module.exports;
  }
}

function compile(filename: string, source: string): Body {
  const define = { 'import.meta': 'importMeta' };
  const { code } = transformSync(source, { loader: 'ts', format: 'cjs', target: 'node26', define });
  return compileFunction(`'use strict';${code}`, ['module', 'require', 'importMeta'], { filename }) as Body;
}
