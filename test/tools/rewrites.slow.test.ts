import path from 'node:path';
import { pathToFileURL } from 'node:url';
import t from '../support/tap.ts';
import { root } from '../support/root.ts';

const { programText, rewrite } = await import(pathToFileURL(path.join(root, 'tools/bundle.mjs')).href);

t.test('a text rewrite that matches nothing fails the build', async (t) => {
  const withNewName = (code: string): string => code.replace('oldName', 'newName');
  const bundle = (field: string): Promise<string> =>
    programText(`export class Example { ${field} = 1; }`, { plugins: [rewrite(withNewName)] });
  t.match(await bundle('oldName'), 'newName = 1');
  await t.rejects(bundle('otherName'), /the rewrite withNewName matched nothing/);
});
