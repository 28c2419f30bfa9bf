// What a command has taken from the cluster exists nowhere else: it is printed, whatever ends the command.
import { type ChildProcessByStdio, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, constants, openSync, readFileSync, readSync } from 'node:fs';
import path from 'node:path';
import { PassThrough, type Readable, type Writable } from 'node:stream';
import { text } from 'node:stream/consumers';
import t, { type Test } from '../support/tap.ts';
import { converse } from '../../bin/nc/converse.ts';
import { Client } from '../../lib/client.ts';
import { startServer } from '../../lib/server.ts';
import { until } from '../support/until.ts';
import { HoldingNode } from '../server/support/holding-node.ts';
import { PROGRAM } from '../support/run-program.ts';
import { testDir } from '../support/test-dir.ts';

process.env['CORDWOOD_HISTORY'] = '';

const holding = await HoldingNode.start(t);
const server = await startServer({ node: holding.node, listen: { port: 0 } });
const local = Client.local(holding.real);
t.teardown(async () => {
  await local.close();
  await server.close();
});

interface Command {
  readonly child: ChildProcessByStdio<Writable, Readable, Readable>;
  readonly stdout: Promise<string>;
  readonly stderr: Promise<string>;
  /** Exit status and signal. */
  readonly ended: Promise<unknown[]>;
}

function start(t: Test, args: readonly string[], input = ''): Command {
  const child = spawn(process.execPath, [PROGRAM, ...args, '--addr', server.address, '--timeout', '60000ms']);
  t.teardown(() => child.kill('SIGKILL'));
  child.stdin.on('error', () => undefined);
  child.stdin.write(input);
  const stdout = text(child.stdout);
  // Some tests close it.
  stdout.catch(() => undefined);
  return { child, stdout, stderr: text(child.stderr), ended: once(child, 'close') };
}

async function fill(name: string): Promise<void> {
  await local.stack(name).push(name);
  await local.queue(name).push(name);
}

/** Every way to take something that has the name of the way. */
const ways: readonly (readonly [args: string[], input?: string])[] = [
  [['pop', 'way-0']],
  [['pop', 'way-1', '--wait', '60s']],
  [['pop', 'way-2', '--count', '5']],
  [['queue', 'take', 'way-3']],
  [['queue', 'take', 'way-4', '--wait', '60s']],
  [['nc'], 'pop way-5\n'],
  [['nc'], 'pop way-6 --wait 60s\n'],
  [['nc'], 'take way-7\n'],
];

for (const signal of ['SIGINT', 'SIGTERM'] as const) {
  t.test(`after ${signal}, a command prints what it has taken`, async (t) => {
    for (const i of ways.keys()) await fill(`way-${i}`);
    holding.hold();
    const commands = ways.map(([args, input]) => start(t, args, input));
    await holding.untilHeld(ways.length);
    for (const { child } of commands) child.kill(signal);
    holding.release();
    for (const [i, { stdout, stderr, ended }] of commands.entries()) {
      t.match(await stdout, `way-${i}`);
      t.equal(await stderr, '');
      // `nc` had more to do: its input had not ended.
      t.strictSame(await ended, ways[i]![0][0] === 'nc' ? [null, signal] : [0, null], ways[i]![0].join(' '));
    }
    for (const i of ways.keys()) await local.stack(`way-${i}`).drop();
    // On a slow machine, a lease would expire, and its job would end a wait of a later test.
    for (const i of ways.keys()) await local.queue(`way-${i}`).drop();
  });
}

t.test('a signal ends a command that only waits, and what comes later stays', async (t) => {
  const before = holding.real.metrics().takers;
  const waiting = ways.filter(([args, input = '']) => [...args, input].join(' ').includes('--wait'));
  const commands = waiting.map(([args, input]) => start(t, args, input));
  await until('all to wait', () => holding.real.metrics().takers === before + waiting.length);
  for (const { child } of commands) child.kill('SIGINT');
  for (const { ended } of commands) t.strictSame(await ended, [null, 'SIGINT']);
  for (const i of ways.keys()) {
    await fill(`way-${i}`);
    t.equal(await local.stack(`way-${i}`).pop(), `way-${i}`);
  }
});

t.test('a second signal ends a command that still waits for its answer', async (t) => {
  await fill('twice');
  holding.hold();
  const { child, ended, stdout } = start(t, ['pop', 'twice']);
  await holding.untilHeld(1);
  const again = setInterval(() => child.kill('SIGTERM'), 50);
  t.strictSame(await ended, [143, null]);
  clearInterval(again);
  t.equal(await stdout, '');
  holding.release();
});

t.test('without an answer, a stopped command says that its outcome is unknown', async (t) => {
  await fill('silent');
  holding.hold();
  const { child, ended, stderr } = start(t, ['pop', 'silent']);
  await holding.untilHeld(1);
  child.kill('SIGTERM');
  t.strictSame(await ended, [4, null]);
  t.equal(await stderr, 'cordwood: CLOSED the command was stopped by SIGTERM (unknown)\n');
  holding.release();
});

t.test('a closed output loses nothing that was taken', async (t) => {
  const lost: readonly (readonly [args: string[], input: string, fate: RegExp])[] = [
    [['pop', 'shut-0'], '', /removed from its stack/],
    [['pop', 'shut-1', '--count', '3'], '', /removed from its stack/],
    [['queue', 'take', 'shut-2'], '', /will be redelivered when its lease expires/],
    [['nc'], 'pop shut-3\npop shut-3\n', /removed from its stack/],
  ];
  for (const i of lost.keys()) await fill(`shut-${i}`);
  holding.hold();
  const commands = lost.map(([args, input]) => start(t, args, input));
  await holding.untilHeld(lost.length + 1);
  for (const { child } of commands) child.stdout.destroy();
  holding.release();
  for (const [i, { stderr, ended }] of commands.entries()) {
    const said = await stderr;
    t.match(said, /^cordwood: the output could not be written: write EPIPE \(unknown\)\ncordwood: /);
    t.match(said, lost[i]![2]);
    const count = lost[i]![0][0] === 'nc' ? 'cordwood: [^\\n]* nc sent 2 lines[^\\n]*\\n' : '';
    t.match(said, new RegExp(`[\\n\\t]shut-${i}\\n${count}$`));
    t.strictSame(await ended, [4, null], said);
  }
});

const isLinux = process.platform === 'linux';
t.test('what lies unread in a pipe goes to stderr', { skip: !isLinux && 'Linux only' }, async (t) => {
  for (const next of ['pop pipe\n', 'size pipe\n']) {
    await local.stack('pipe').pushMany(['four', 'three', 'two', 'one']);
    const pipe = path.join(testDir(t), 'pipe');
    execFileSync('mkfifo', [pipe]);
    const reader = openSync(pipe, constants.O_RDONLY | constants.O_NONBLOCK);
    const writer = openSync(pipe, 'w');
    const child = spawn(process.execPath, [PROGRAM, 'nc', '--addr', server.address], {
      stdio: ['pipe', writer, 'pipe'],
    });
    t.teardown(() => child.kill('SIGKILL'));
    closeSync(writer);
    const stderr = text(child.stderr!);
    child.stdin!.write('pop pipe\npop pipe\npop pipe\n');
    // A reader that takes one line and ends, like `read` of a shell.
    const line = Buffer.alloc(4);
    await until('the first line', () => {
      try {
        return readSync(reader, line) === line.length;
      } catch {
        return false; // EAGAIN: the pipe is still empty
      }
    });
    t.equal(line.toString(), 'one\n');
    await until('the others to be taken', async () => (await local.stack('pipe').size()) === 1);
    closeSync(reader);
    child.stdin!.write(next);
    t.strictSame(await once(child, 'close'), [4, null]);
    const told = (await stderr).split('\n').filter((said) => /^(two|three|four)$/.test(said));
    t.strictSame([...told, ...(await local.stack('pipe').popMany(9))], ['two', 'three', 'four']);
  }
});

t.test('values that go into a file first are all there, however few of them are read', async (t) => {
  await local.stack('batch').pushMany([1, 2, 3]);
  const cwd = testDir(t);
  const pop = `'${process.execPath}' '${PROGRAM}' pop batch --count 3 --addr ${server.address}`;
  const shell = spawn('sh', ['-c', `${pop} > batch; head -1 batch`], { cwd });
  t.equal(await text(shell.stdout), '3\n');
  t.equal(readFileSync(path.join(cwd, 'batch'), 'utf8'), '3\n2\n1\n');
});

t.test('lines that follow a closed output take nothing', async (t) => {
  const values = Array.from({ length: 50 }, (_, i) => i);
  await local.stack('rest').pushMany(values);
  const { child, ended, stderr } = start(t, ['nc', '--window', '1'], 'size rest\n');
  await once(child.stdout, 'data');
  child.stdout.destroy();
  child.stdin.write('pop rest\n'.repeat(values.length));
  t.strictSame(await ended, [4, null]);
  const told = (await stderr).split('\n').filter((line) => /^\d+$/.test(line));
  t.ok(told.length < values.length);
  t.equal(await local.stack('rest').size(), values.length - told.length);
});

t.test('Ctrl-C at the prompt of nc ends a line that waits', async (t) => {
  const client = Client.local(holding.real);
  const input = new PassThrough();
  const output = new PassThrough();
  const before = holding.real.metrics().takers;
  const done = converse(client, input, output, { timeout: 60_000, window: 16 }, true);
  input.write('pop prompt --wait 60s\r');
  await until('it to wait', () => holding.real.metrics().takers === before + 1);
  input.write('\u0003');
  input.write('quit\r');
  t.equal(await done, 3);
  t.match(String(output.read(output.readableLength)), /ERR ABORTED /);
});

for (const line of [
  'pop NAME',
  'pop NAME --wait 60s',
  'pop NAME --count 5',
  'take NAME',
  'take NAME --wait 60s',
])
  t.test(`Ctrl-C at the prompt of nc does not lose what "${line}" has taken`, async (t) => {
    const name = line.replace(/\W/g, '');
    await local.stack(name).push('only copy');
    await local.queue(name).push('only copy');
    await using client = await Client.connect({ addresses: [server.address] });
    const [input, output] = [new PassThrough(), new PassThrough()];
    const done = converse(client, input, output, { timeout: 60_000, window: 16 }, true);
    holding.hold();
    input.write(`${line.replace('NAME', name)}\r`);
    await holding.untilHeld(1);
    input.end('\u0003quit\r');
    await until('the input has been read', () => input.readableLength === 0);
    holding.release();
    t.equal(await done, 0);
    t.match(String(output.read(output.readableLength)), 'only copy');
  });
