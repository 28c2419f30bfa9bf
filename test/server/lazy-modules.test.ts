// @shares-process
import { readFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { root } from '../support/root.ts';

/** An import or export that remains after compiling. `import { type X }` does, and `import type { X }` does not. */
const IMPORT = /^(?:import|export) (?!type )(?:[^;'=(]*from )?'([^']+)';/gm;

/** Returns the modules that are loaded together with `entries`, each with the one that imports it. */
function loadedWith(...entries: string[]): Map<string, string> {
  const importers = new Map(entries.map((entry) => [entry, '']));
  for (const [file] of importers) {
    if (!file.endsWith('.ts')) continue;
    for (const [, name = ''] of readFileSync(path.join(root, file), 'utf8').matchAll(IMPORT)) {
      const imported = name.startsWith('.') ? path.posix.join(file, '..', name) : name;
      if (!importers.has(imported)) importers.set(imported, file);
    }
  }
  return importers;
}

t.test('a node starts without the modules that only HTTP, RESP, metrics and Dapr need', async (t) => {
  const loaded = loadedWith('bin/commands/start.ts', 'bin/node/run-node.ts', 'lib/server.ts');
  t.ok(loaded.has('lib/node/9-turns/driver.ts') && loaded.has('node:net'), 'imports are followed');
  for (const name of ['lib/client/client-core.ts', 'node:http', 'prom-client', 'ws', '@grpc/grpc-js'])
    t.equal(loaded.get(name), undefined, name);
});
