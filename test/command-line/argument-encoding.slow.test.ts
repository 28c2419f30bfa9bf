import { spawnSync } from 'node:child_process';
import t from '../support/tap.ts';
import { PROGRAM } from '../support/run-program.ts';

/** Only a shell can pass bytes that are not UTF-8. The help needs no cluster. */
function pushWith(octal: string, launcher = ''): { status: number | null; stderr: string } {
  const script = `exec "$0" "$1" push x "$(printf 'caf${octal}')" --help`;
  const env = { ...process.env, npm_command: launcher };
  const { status, stderr } = spawnSync('sh', ['-c', script, process.execPath, PROGRAM], { env });
  return { status, stderr: String(stderr) };
}

await t.test(
  'an argument that is not UTF-8 is refused',
  { skip: process.platform !== 'linux' },
  async (t) => {
    const refusal = { status: 2, stderr: /argument 3 is not UTF-8.*Nothing was done/ };
    const replacement = String.raw`\357\277\275`;
    t.match(pushWith(String.raw`\351`), refusal);
    t.match(pushWith(replacement, 'exec'), refusal, 'npx has replaced the bytes already');
    t.equal(pushWith(replacement).status, 0, 'a name that has the replacement character stays usable');
    t.equal(pushWith(String.raw`\303\251`, 'exec').status, 0);
  },
);
