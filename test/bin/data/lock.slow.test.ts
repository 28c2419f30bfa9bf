import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import t from '../../support/tap.ts';
import { converse } from '../../../bin/nc/converse.ts';
import { Client } from '../../../lib/client.ts';
import { startServer } from '../../../lib/server.ts';
import { start } from '../../support/run-program.ts';
import { until } from '../../support/until.ts';
import { startOneNode } from '../../support/cluster/one-node.ts';
import { type CommandResult, PROGRAM, run } from '../support/run-command.ts';

const node = await startOneNode(t);
const server = await startServer({ node, listen: { port: 0 } });
const client = Client.local(node);
t.teardown(() => server.close());
const env = { CORDWOOD_ADDR: server.address };
const lock = (...args: string[]): Promise<CommandResult> => run(['lock', ...args], { env });
const node_ = process.execPath;

t.test('a program runs under the lock, with its arguments, token and exit status', async (t) => {
  const script = 'console.log(process.env.CORDWOOD_LOCK, process.argv.slice(1).join("|")); process.exit(7)';
  const ran = await lock('job', '--', node_, '-e', script, '--', 'a,', 'b', '', '--addr');
  t.strictSame([ran.code, ran.stderr], [7, '']);
  t.match(ran.stdout, /^job:\d+ a,\|b\|\|--addr\n$/);
  t.equal((await client.lock('job').state()).holders.length, 0, 'released');
  t.match(await lock('job', '--', '/no/such/program'), { code: 127, stderr: /cannot run/ });
});

t.test('the command fails if another client holds the lock', async (t) => {
  const held = await client.lock('busy').acquire();
  t.match(await lock('busy', '--wait', '0', '--', node_, '-e', 'console.log("ran")'), {
    code: 1,
    stdout: '',
    stderr: /^cordwood: CONFLICT "busy" is held by another client \(not_applied\)\n$/,
  });
  const { stdout } = await lock('busy');
  t.match(stdout, new RegExp(`^${held.token}\t\\w+\n$`));
  t.match(await lock(), { code: 0, stdout: '1\t0\tbusy\n' });
  t.match(await lock('busy', '--release', stdout.trim().split('\t')[1]!), { code: 0, stdout: 'released\n' });
  t.match(await lock('busy', '--release', 'x'), { code: 1, stderr: /NOT_FOUND/ });
  t.match(await lock('busy'), { code: 1, stdout: '', stderr: /nobody holds the lock "busy"/ });
});

t.test('the program gets signals, and ends if the lock is lost', async (t) => {
  const script =
    'process.on("SIGTERM", () => process.exit(9)); console.log("up"); setInterval(() => {}, 1000)';
  const begin = async (name: string): Promise<ReturnType<typeof spawn>> => {
    const child = spawn(node_, [PROGRAM, 'lock', name, '--ttl', '6000ms', '--', node_, '-e', script], {
      env: { ...process.env, ...env },
    });
    t.teardown(() => child.kill('SIGKILL'));
    await once(child.stdout, 'data');
    return child;
  };
  const first = await begin('signals');
  first.kill('SIGTERM');
  t.strictSame(await once(first, 'exit'), [9, null]);
  const second = await begin('lost');
  const said = text(second.stderr!);
  const { owner } = (await client.lock('lost').state()).holders[0]!;
  await lock('lost', '--release', owner);
  t.strictSame(await once(second, 'exit'), [1, null]);
  t.match(await said, /CONFLICT the lock "lost" is lost.*; the program was terminated/);
});

t.test('the lock stays with a program that may not be sent signals', async (t) => {
  // What Node does if the program belongs to another user, as under sudo.
  const refuse = `import { ChildProcess } from 'node:child_process';
    ChildProcess.prototype.kill = function () { this.emit('error', new Error('kill EPERM')); };`;
  const script = 'console.log("up"); process.stdin.resume().on("end", () => process.exit(7))';
  const preload = `--import=data:text/javascript,${encodeURIComponent(refuse)}`;
  const args = [preload, PROGRAM, 'lock', 'foreign', '--', node_, '-e', script];
  const { child, finished, stdout, stderr } = start(node_, args, { env: { ...process.env, ...env } });
  await until('the program runs', () => stdout() !== '');
  child.kill('SIGTERM');
  await until('the signal is refused', () => stderr().includes('EPERM'));
  t.equal((await client.lock('foreign').state()).holders.length, 1);
  child.stdin!.end();
  t.match(await finished, { code: 7 });
});

t.test('--release is not ignored', async (t) => {
  for (const args of [
    ['--release', 'x'],
    ['a', '--release', 'x', '--', 'true'],
  ])
    t.match(await lock(...args), { code: 2, stdout: '', stderr: /--release takes/ });
});

t.test('a signal ends the wait for the lock', async (t) => {
  await using held = await client.lock('waited').acquire();
  const child = spawn(node_, [PROGRAM, 'lock', held.name, '--', 'true'], { env: { ...process.env, ...env } });
  const waits = async (): Promise<boolean> => (await client.lock('waited').state()).waiting === 1;
  await until('it waits', waits);
  child.kill('SIGINT');
  t.strictSame(await once(child, 'exit'), [130, null]);
  await until('it has left', async () => !(await waits()));
});

t.test('nc has lines for locks', async (t) => {
  const remote = await Client.connect({ addresses: [server.address] });
  t.teardown(() => remote.close());
  const input = new PassThrough();
  const output = new PassThrough();
  const answers = text(output);
  const ended = converse(remote, input, output, { timeout: 5000, window: 16, json: false }, false);
  input.end(
    'lock a me\nlock a me 60s\nlock a you\nholder a\nunlock a you\nunlock a me\nholder a\nlock a\nlock a b c\n',
  );
  t.equal(await ended, 2);
  output.end();
  const lines = (await answers).split('\n');
  t.match(lines[0], /^\d+$/);
  t.strictSame(lines.slice(1), [
    lines[0],
    'ERR CONFLICT the lock "a" is held by another client: try again, or wait for it',
    'me',
    'ERR NOT_FOUND "you" neither holds the lock "a" nor waits for it',
    'unlocked',
    'ERR NOT_FOUND nobody holds the lock "a"',
    'ERR MALFORMED usage: lock NAME OWNER [TTL] [--wait] [--permits] [--delay] [--value]',
    'ERR MALFORMED the ttl must be a time from 1 to 86400000 milliseconds, such as 30s or 5m, not "c"',
    '',
  ]);
});
