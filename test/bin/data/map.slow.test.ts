// @shares-process
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import t, { type Test } from '../../support/tap.ts';
import { converse } from '../../../bin/nc/converse.ts';
import { Client } from '../../../lib/client.ts';
import { startServer } from '../../../lib/server.ts';
import { until } from '../../support/until.ts';
import { startOneNode } from '../../support/cluster/one-node.ts';
import { CommandHost, PROGRAM } from '../support/run-command.ts';

const node = await startOneNode(t);
const server = await startServer({ node, listen: { port: 0 } });
const host = new CommandHost();
t.teardown(async () => {
  await host.close();
  await server.close();
});

async function check(
  t: Test,
  args: string[],
  code: number,
  stdout: string | RegExp,
  stderr = /^$/,
): Promise<void> {
  const result = await host.run(['map', ...args], { CORDWOOD_ADDR: server.address });
  t.equal(result.code, code, args.join(' '));
  t.match(result.stdout, stdout, args.join(' '));
  t.match(result.stderr, stderr, args.join(' '));
}

t.test('maps can be used from the shell', async (t) => {
  await check(t, ['put', 'config', 'color', 'red', '--if-revision', '0'], 0, /^\d+\n$/);
  await check(
    t,
    ['put', 'config', 'color', 'red', '--if-revision', '0'],
    1,
    /^$/,
    /^cordwood: CONFLICT .* \(not_applied\)\n$/,
  );
  await check(t, ['get', 'config', 'color'], 0, /^red\n$/);
  await check(t, ['get', 'config', 'size'], 1, /^$/, /NOT_FOUND the map "config" has no key "size"/);
  await check(
    t,
    ['put', 'config', 'size\n', '--json-value', '{"x":[1,2]}', '--ttl', '3600000ms'],
    0,
    /^\d+\n$/,
  );
  await check(
    t,
    ['get', 'config', 'size\n', '--json'],
    0,
    /^\{"key":"size\\n","revision":\d+,"endMs":\d+,"value":\{"x":\[1,2\]\}\}\n$/,
  );
  await check(t, ['list', 'config', '--values'], 0, /^\d+\tcolor\tred\n\d+\tsize.+\t\{"x":\[1,2\]\}\n$/);
  await check(t, ['list', 'config', 'c'], 0, /^\d+\tcolor\n$/);
  await check(t, ['list'], 0, /^2\tconfig\n$/);
  await check(t, ['delete', 'config', 'color'], 0, /^deleted\n$/);
  await check(t, ['delete', 'config', 'color'], 1, /^$/, /NOT_FOUND/);
  await check(t, ['put', 'config', 'a', 'b', '--ttl', '0'], 2, /^$/, /--ttl/);
  await check(t, ['watch', 'config', '--after', 'x'], 2, /^$/, /--after/);
});

t.test('nc has lines for maps', async (t) => {
  const client = await Client.connect({ addresses: [server.address] });
  t.teardown(() => client.close());
  const input = new PassThrough();
  const output = new PassThrough();
  const answers = text(output);
  const ended = converse(client, input, output, { timeout: 5000, window: 16, json: false }, false);
  input.end(
    'put m a/1 one two\nput m "b c" 3\nget m a/1\nkeys m\nkeys m a\ndelete m "b c"\nget m "b c"\nput m a\nget m\n',
  );
  t.equal(await ended, 2);
  output.end();
  const lines = (await answers).split('\n');
  t.match(lines.splice(0, 2).join(), /^\d+,\d+$/);
  t.strictSame(lines, [
    'one two',
    '["a/1","b c"]',
    '["a/1"]',
    'deleted',
    'ERR NOT_FOUND the map "m" has no key "b c"',
    'ERR MALFORMED usage: put MAP KEY VALUE',
    'ERR MALFORMED usage: get MAP KEY [--unexpired]',
    '',
  ]);
});

for (const words of [['map', 'watch'], ['watch']]) {
  t.test(`${words.join(' ')} prints changes as they are made`, async (t) => {
    const client = await Client.connect({ addresses: [server.address] });
    const map = client.map(`followed by ${words.join(' ')}`);
    const first = await map.put('a', 1);
    const args = [PROGRAM, ...words, map.name, '--after', String(first - 1), '--addr', server.address];
    const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
    t.teardown(async () => {
      child.kill();
      await client.close();
    });
    let printed = '';
    child.stdout.setEncoding('utf8').on('data', (piece: string) => (printed += piece));
    await until('the first change', () => printed.includes('\n'));
    await map.delete('a');
    await until('the second', () => printed.split('\n').length > 2);
    t.match(printed, /^\d+\tput\ta\t1\n\d+\tdelete\ta\n$/);
  });
}

t.test('watch ends without an error when its output is closed, as with `head -1`', async (t) => {
  const client = await Client.connect({ addresses: [server.address] });
  t.teardown(() => client.close());
  const map = client.map('followed by head');
  const first = await map.put('a', 1);
  const args = [PROGRAM, 'watch', map.name, '--after', String(first - 1), '--addr', server.address];
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'pipe'] });
  t.teardown(() => child.kill());
  const said = text(child.stderr);
  const ended = once(child, 'exit');
  await once(child.stdout, 'data');
  child.stdout.destroy();
  await map.delete('a');
  t.strictSame(await ended, [0, null]);
  t.equal(await said, '');
});
