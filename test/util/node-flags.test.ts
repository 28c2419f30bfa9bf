// @shares-process
import t from '../support/tap.ts';
import { nodeFlags } from '../../lib/util/node-flags.ts';

t.test('options are split as Node splits them', async (t) => {
  const variable = String.raw` -r "C:\\my app\\a \"b\".js"  --import=C:\a"  "b --max_old_space_size=64`;
  t.strictSame(nodeFlags(['--require', 'a b.js', '--watch'], variable), [
    { name: '-r', words: ['-r', String.raw`C:\my app\a "b".js`], isInVariable: true },
    { name: '--import', words: [String.raw`--import=C:\a  b`], isInVariable: true },
    { name: '--max-old-space-size', words: ['--max_old_space_size=64'], isInVariable: true },
    { name: '--require', words: ['--require', 'a b.js'], isInVariable: false },
    { name: '--watch', words: ['--watch'], isInVariable: false },
  ]);
});
