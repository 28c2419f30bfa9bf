import { existsSync, readdirSync } from 'node:fs';
import path from 'node:path';
import { pathToFileURL } from 'node:url';

const compiled = path.join(import.meta.dirname, '..');
const sources = path.join(compiled, '..', '..', 'test');

/**
 * Imports every file `test/…/x.<kind>.ts`, in the order of their paths. This is how the tests of a data type add to a
 * shared suite, which then needs no change when the type comes or goes.
 */
export async function importAll<Module>(kind: string): Promise<Module[]> {
  const files = readdirSync(compiled, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith(`.${kind}.js`))
    // What was compiled before its source was moved or deleted is still there.
    .filter((file) => existsSync(path.join(sources, file.replace(/js$/, 'ts'))));
  const modules: Module[] = [];
  for (const file of files.sort())
    modules.push((await import(pathToFileURL(path.join(compiled, file)).href)) as Module);
  return modules;
}
