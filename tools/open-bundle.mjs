// Loads a script that bundle-tests.mjs has written.
import { existsSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import * as timers from 'node:timers';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { cachedDataVersionTag } from 'node:v8';
import { compileFunction } from 'node:vm';

const root = fileURLToPath(new URL('..', import.meta.url));
const opened = new Map();

/** Parsing a script takes half a second, so the first process saves the result for all others with the same V8 and flags. */
function compile(file, parameters) {
  const cache = `${file}.${statSync(file).mtimeMs}-${cachedDataVersionTag()}.cache`;
  const options = existsSync(cache) ? { cachedData: readFileSync(cache) } : { produceCachedData: true };
  // The script is ASCII, and Latin-1 is much faster to decode than UTF-8.
  const code = readFileSync(file).toString('latin1');
  const compiled = compileFunction(code, parameters, { filename: file, ...options });
  if (compiled.cachedDataProduced)
    try {
      writeFileSync(`${cache}.${process.pid}`, compiled.cachedData, { flag: 'wx' });
      renameSync(`${cache}.${process.pid}`, cache);
    } catch {
      // Some tests restrict what their programs may write. Another process saves the cache.
    }
  return compiled;
}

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
    compile(file, Object.keys(scope))(...Object.values(scope));
    opened.set(file, scope.module.exports);
  }
  return opened.get(file);
}
