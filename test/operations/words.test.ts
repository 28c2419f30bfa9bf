// @shares-process
import t from '../support/tap.ts';
import { jsonOf } from '../../lib/operations/encoded-value.ts';
import { Stacks } from '../../lib/data/stacks/operations.ts';
import { Vocabulary } from '../../lib/operations/words.ts';
import { VOCABULARY } from '../../lib/built-in/vocabulary.ts';

t.test('--json-value takes true or false, like any other flag', async (t) => {
  const valueWith = (flag: string): string =>
    jsonOf(VOCABULARY.parseLine(Buffer.from(`map put m k 5 ${flag}`))!.fields['value'] as Uint8Array);
  t.strictSame(['--json-value', '--json-value=true', '--json-value=false'].map(valueWith), ['5', '5', '"5"']);
  t.throws(() => valueWith('--json-value={}'), { code: 'MALFORMED' });
});

t.test("a stack command does not hide the commands of a program's data type", async (t) => {
  const own = { ...Stacks.size, command: 'range count <name>' };
  const vocabulary = new Vocabulary([Stacks.range, own]);
  t.equal(vocabulary.find(['range', 'count', 'x'])?.operation, own);
  t.equal(vocabulary.find(['range', 'x'])?.operation, Stacks.range);
});
