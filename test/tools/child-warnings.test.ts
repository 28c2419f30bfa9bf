// @shares-process
import t from '../support/tap.ts';
import { run } from '../support/run-program.ts';

t.test('the programs that a test starts print their warnings', async (t) => {
  const { stderr } = await run(process.execPath, ['-e', 'process.emitWarning("look here")']);
  t.match(stderr, 'Warning: look here');
});
