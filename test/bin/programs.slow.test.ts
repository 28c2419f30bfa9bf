// A quick test, so that it also runs on Windows and macOS: the commands that run other programs.
import path from 'node:path';
import { chmodSync } from 'node:fs';
import t from '../support/tap.ts';
import { startServer } from '../../lib/server.ts';
import { startTestNode } from '../../lib/testing.ts';
import { cordwood } from '../support/run-program.ts';
import { testDir } from '../support/test-dir.ts';

const isWindows = process.platform === 'win32';
const { node, client, close } = await startTestNode();
const server = await startServer({ node, listen: { port: 0 } });
t.teardown(async () => {
  await server.close();
  await close();
});
const at = ['--addr', `127.0.0.1:${server.port}`];

/** A program as npm installs it: on Windows a `.cmd` file, which is named without its extension. */
const directory = testDir(t, {
  'greet.cjs':
    'console.log(process.argv.slice(2).join("|")); process.exitCode = process.env.CORDWOOD_LOCK ? 7 : 0;',
  'greet.cmd': `@"${process.execPath}" "%~dp0greet.cjs" %*\r\n`,
  ...(isWindows ? {} : { greet: `#!/bin/sh\nexec "${process.execPath}" "$0.cjs" "$@"\n` }),
});
const greet = path.join(directory, 'greet');
if (!isWindows) chmodSync(greet, 0o755);

t.test('lock passes arguments to a script, and exits with its status', async (t) => {
  const { code, stdout } = await cordwood(['lock', 'door', ...at, '--', greet, 'two words', 'more']);
  t.strictSame([code, stdout.trim()], [7, 'two words|more']);
});

t.test('queue work runs a script for each job', async (t) => {
  const mails = client.queue('mails');
  const id = await mails.push('ann', { keepResultMs: 60_000 });
  const { code } = await cordwood(['queue', 'work', 'mails', '--until-empty', ...at, '--', greet, 'hello']);
  t.equal(code, 0);
  t.equal(await mails.result(id), 'hello');
});

t.test('a program that does not exist fails no job', async (t) => {
  await client.queue('parcels').push('box');
  const [locked, worked] = await Promise.all([
    cordwood(['lock', 'door', ...at, '--', `${greet}-nobody`]),
    cordwood(['queue', 'work', 'parcels', ...at, '--', `${greet}-nobody`]),
  ]);
  t.equal(locked.code, 127);
  t.match(worked, { code: 2, stderr: /there is no such program/ });
  t.match(await client.queue('parcels').status(), { waiting: 1, delayed: 0, failed: 0 });
});
