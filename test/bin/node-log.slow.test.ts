import fs from 'node:fs';
import { createRequire } from 'node:module';
import t from '../support/tap.ts';
import { createLog } from '../../bin/node/node-log.ts';
import { testDir } from '../support/test-dir.ts';

const stderr = fs.fstatSync(2, { bigint: true });
const skip = !stderr.isFIFO() && !stderr.isSocket() && 'stderr is not a pipe';

t.test('symlinked packages still resolve after a log to a pipe was created', { skip }, async (t) => {
  const app = fs.realpathSync(testDir(t, { 'real.js': '' }));
  const { resolve } = createRequire(`${app}/`);
  // Node must have the directories in its cache already, as it has those of a running program.
  const real = resolve('./real.js');
  fs.symlinkSync(real, `${app}/link.js`);
  createLog({ logLevel: 'info', logFormat: 'json' });
  t.equal(resolve('./link.js'), real);
});
