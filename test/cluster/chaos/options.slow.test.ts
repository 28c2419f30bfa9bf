import { spawnSync } from 'node:child_process';
import t from '../../support/tap.ts';
import { modulePath } from '../../support/module-path.ts';

const programs = ['main', 'disk-full', 'ports/main', '../../sim/soak/main'];

for (const program of programs) {
  const run = (...args: string[]) => {
    const file = modulePath(`test/cluster/chaos/${program}.ts`);
    return spawnSync(process.execPath, [file, ...args], { encoding: 'utf8' });
  };

  void t.test(
    `test/cluster/chaos/${program} explains its options, and names one that it does not know`,
    (t) => {
      const help = run('--help');
      t.match(help, { status: 0, stdout: /^npm run [a-z:-]+ -- /, stderr: '' });
      const mistake = run('--minuts=5');
      t.match(mistake, { status: 2, stdout: '' });
      t.match(mistake.stderr, /^Unknown option '--minuts'[^]*\n\nnpm run /);
      t.end();
    },
  );
}
