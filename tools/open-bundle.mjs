// Loads a script of bundle-tests.mjs, with the code that V8 has compiled for it before.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import * as timers from 'node:timers';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { cachedDataVersionTag } from 'node:v8';
import { Script } from 'node:vm';

const root = fileURLToPath(new URL('..', import.meta.url));
const opened = new Map();

/**
 * Returns the modules of a script, and `saveCode`, which keeps all that has been compiled so far for other processes with
 * the same `use`.
 */
export function openBundle(name, use = 'any') {
  const file = path.resolve(root, name);
  if (!opened.has(file)) {
    // V8 ignores what another version or other flags have made.
    const cache = `${file}.${use}.${cachedDataVersionTag()}.v8`;
    // The script is ASCII, and decoding it as UTF-8 would take a tenth of a test's start.
    const script = new Script(readFileSync(file).toString('latin1'), {
      filename: file,
      cachedData: existsSync(cache) ? readFileSync(cache) : undefined,
    });
    const module = { exports: {} };
    const require = createRequire(file);
    // Fake timers replace what `require` gives, and leave alone what a module has imported.
    const load = (id) => (id === 'node:timers' ? timers : require(id));
    const pathOf = (relative) => path.resolve(file, '..', relative);
    const urlOf = (relative) => pathToFileURL(pathOf(relative)).href;
    script.runInThisContext()(module, module.exports, load, pathOf, urlOf, (url) => import(url));
    opened.set(file, {
      modules: module.exports,
      saveCode: () => writeFileSync(cache, script.createCachedData()),
    });
  }
  return opened.get(file);
}
