import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import t from '../../support/tap.ts';
import { pageProgram } from '../../../lib/log/thread/page-program.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';
import { modulePath } from '../../support/module-path.ts';

t.test(
  'a node whose program takes all file descriptors writes segments, its first page files and a snapshot',
  // Unless it is bundled, the page thread loads its code from files.
  { skip: process.platform === 'win32' || pageProgram === null },
  async (t) => {
    const program = modulePath('test/log/support/greedy-program.ts');
    const [port] = await freePorts(1);
    const command = ['-c', 'ulimit -n 1024 && exec "$0" "$@"', process.execPath, program];
    const { stdout, stderr } = await promisify(execFile)('sh', [...command, testDir(t), `${port}`]);
    t.strictSame(
      JSON.parse(stdout),
      {
        whileHeld: { done: true, isRead: true, failed: 0, isPaged: true },
        afterRace: { done: true, isRead: true },
        damaged: [],
      },
      { stderr },
    );
  },
);
