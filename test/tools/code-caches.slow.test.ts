// A cache that stops working fails no other test. It only makes each of their processes start more slowly.
import { readdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import t from '../support/tap.ts';
import { root } from '../support/root.ts';
import { run } from '../support/run-program.ts';
import { testDir } from '../support/test-dir.ts';

const toolUrl = (name: string): string => pathToFileURL(path.join(root, 'tools', name)).href;

t.test('the cache of a bundle is kept until V8 rejects it, and then replaced', async (t) => {
  const directory = testDir(t);
  const bundle = path.join(directory, 'bundle.cjs');
  const program = path.join(directory, 'program.mjs');
  writeFileSync(bundle, 'module.exports = 42;');
  writeFileSync(
    program,
    `import { openBundle } from ${JSON.stringify(toolUrl('open-bundle.mjs'))};
    console.log(openBundle(${JSON.stringify(bundle)}));`,
  );
  /** Loads the bundle in a new process, and returns the paths of its caches afterwards. */
  const load = async (): Promise<string[]> => {
    t.equal((await run(process.execPath, [program])).stdout, '42\n');
    const caches = readdirSync(directory).filter((name) => name.endsWith('.cache'));
    return caches.map((name) => path.join(directory, name));
  };

  const [cache] = await load();
  t.strictSame(await load(), [cache]);
  writeFileSync(cache!, 'of another snapshot');
  t.strictSame(await load(), []);
  t.strictSame(await load(), [cache]);
  t.strictSame(await load(), [cache], 'V8 accepts the new cache');
});
