// @shares-process
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import t from '../../support/tap.ts';
import { root } from '../../support/root.ts';

const file = pathToFileURL(path.join(root, 'lib/server/ui/page/format.js')).href;
const { jsonTokens } = (await import(file)) as { jsonTokens: (json: string) => Iterable<[string, number]> };

t.test('brackets and commas within strings are not tokens', async (t) => {
  const json = JSON.stringify([{ 'a"]': '\\' }, 17, ',']);
  const tokens = [...jsonTokens(json)];
  t.equal(tokens.map(([token]) => token).join(' '), '[ { "a\\"]" "\\\\" } , , "," ]');
  t.ok(tokens.every(([token, index]) => json.startsWith(token, index)));
});

t.test('the largest value may consist of escapes', async (t) => {
  const lengths = Array.from(jsonTokens(JSON.stringify(['\n'.repeat(4 << 20)])), ([token]) => token.length);
  t.strictSame(lengths, [1, 2 + (8 << 20), 1]);
});
