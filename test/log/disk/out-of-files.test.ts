// @shares-process
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import t from '../../support/tap.ts';
import { testDir } from '../../support/test-dir.ts';
import { modulePath } from '../../support/module-path.ts';

t.test(
  'a log begins new segments while all file descriptors are in use',
  { skip: process.platform === 'win32' },
  async (t) => {
    const program = modulePath('test/log/support/exhaust-files.ts');
    const command = 'ulimit -n 120 && exec "$0" "$1" "$2"';
    const { stdout } = await promisify(execFile)('sh', [
      '-c',
      command,
      process.execPath,
      program,
      testDir(t),
    ]);
    const { held, durable, failures } = JSON.parse(stdout) as Record<string, unknown>;
    t.ok((held as number) > 10);
    t.equal(durable, 40);
    t.strictSame(failures, []);
  },
);

t.test('the reserves stay small under a low limit', { skip: process.platform !== 'linux' }, async (t) => {
  const reservedUnder = async (limit: number) => {
    const program = modulePath('test/log/support/count-reserve.ts');
    const command = ['-c', `ulimit -n ${limit} && exec "$0" "$1"`, process.execPath, program];
    return Number((await promisify(execFile)('sh', command)).stdout);
  };
  t.strictSame([await reservedUnder(100), await reservedUnder(1024)], [33, 65]);
});
