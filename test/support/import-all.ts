import { readdirSync } from 'node:fs';
import path from 'node:path';
import { root } from './root.ts';
import { moduleUrl } from './module-path.ts';

/**
 * Imports every file `test/…/x.<kind>.ts`, in the order of their paths. This is how the tests of a data type add to a
 * shared suite, which then needs no change when the type comes or goes.
 */
export async function importAll<Module>(kind: string): Promise<Module[]> {
  const files = readdirSync(path.join(root, 'test'), { recursive: true, encoding: 'utf8' }).filter((file) =>
    file.endsWith(`.${kind}.ts`),
  );
  const modules: Module[] = [];
  for (const file of files.sort()) modules.push((await import(moduleUrl(`test/${file}`))) as Module);
  return modules;
}
