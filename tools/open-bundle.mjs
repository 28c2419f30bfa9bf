// Loads a script that bundle-tests.mjs has written.
import { readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import * as timers from 'node:timers';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { cachedDataVersionTag } from 'node:v8';
import { compileFunction } from 'node:vm';

const root = fileURLToPath(new URL('..', import.meta.url));
const opened = new Map();

/**
 * Parsing a script takes a third of a second, so the first process saves the result for all others with the same V8 and flags.
 * V8 also rejects a cache that was made with another startup snapshot. Such a cache is removed, and the next process replaces it.
 */
function compile(file, parameters) {
  const cache = `${file}.${statSync(file).mtimeMs}-${cachedDataVersionTag()}.cache`;
  const cachedData = readCache(cache);
  // The script is ASCII, and Latin-1 is much faster to decode than UTF-8.
  const code = readFileSync(file).toString('latin1');
  const options = cachedData === undefined ? { produceCachedData: true } : { cachedData };
  const compiled = compileFunction(code, parameters, { filename: file, ...options });
  try {
    if (compiled.cachedDataRejected) rmSync(cache, { force: true });
    if (compiled.cachedDataProduced) {
      writeFileSync(`${cache}.${process.pid}`, compiled.cachedData, { flag: 'wx' });
      renameSync(`${cache}.${process.pid}`, cache);
    }
  } catch {
    // Some tests restrict what their programs may write. Another process saves the cache.
  }
  return compiled;
}

function readCache(cache) {
  try {
    return readFileSync(cache);
  } catch (error) {
    if (error.code !== 'ENOENT') throw error;
    return undefined;
  }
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
