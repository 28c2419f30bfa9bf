// Loads a script that bundle-tests.mjs has written.
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import * as timers from 'node:timers';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { compileFunction } from 'node:vm';

const root = fileURLToPath(new URL('..', import.meta.url));
const opened = new Map();

/** Returns an object with a loader function for each module of the script. */
export function openBundle(name) {
  const file = path.resolve(root, name);
  if (!opened.has(file)) {
    const require = createRequire(file);
    const pathOf = (relative) => path.resolve(file, '..', relative);
    const scope = {
      module: { exports: {} },
      // Fake timers replace what `require` returns, but not what a module has imported.
      require: (id) => (id === 'node:timers' ? timers : require(id)),
      __pathOf: pathOf,
      __urlOf: (relative) => pathToFileURL(pathOf(relative)).href,
      __import: (url) => import(url),
    };
    // The script is ASCII, and Latin-1 is much faster to decode than UTF-8.
    const code = readFileSync(file).toString('latin1');
    compileFunction(code, Object.keys(scope), { filename: file })(...Object.values(scope));
    opened.set(file, scope.module.exports);
  }
  return opened.get(file);
}
