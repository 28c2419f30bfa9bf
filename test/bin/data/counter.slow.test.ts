// @shares-process
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import t from '../../support/tap.ts';
import { converse } from '../../../bin/nc/converse.ts';
import { Client } from '../../../lib/client.ts';
import { startServer } from '../../../lib/server.ts';
import { startOneNode } from '../../support/cluster/one-node.ts';
import { CommandHost } from '../support/run-command.ts';

const node = await startOneNode(t);
const server = await startServer({ node, listen: { port: 0 } });
const host = new CommandHost();
t.teardown(async () => {
  await host.close();
  await server.close();
});

t.test('counters can be used from the shell', async (t) => {
  const run = async (...args: string[]): Promise<[code: number | null, output: string]> => {
    const { code, stdout, stderr } = await host.run(['counter', ...args], { CORDWOOD_ADDR: server.address });
    return [code, stdout + stderr];
  };
  t.strictSame(await run('add', 'visits'), [0, '1\n']);
  t.strictSame(await run('add', 'visits', '41', '--idempotency-key', 'k'), [0, '42\n']);
  t.strictSame(await run('add', 'visits', '41', '--idempotency-key', 'k'), [0, '42\n']);
  t.strictSame(await run('add', 'visits', '-50'), [0, '-8\n']);
  t.strictSame(await run('get', 'visits', '--json'), [0, '{"value":-8}\n']);
  t.strictSame(await run('list'), [0, '-8\tvisits\n']);
  t.strictSame(await run('delete', 'visits'), [0, 'deleted\n']);
  t.match(await run('delete', 'visits'), [1, /^cordwood: NOT_FOUND the counter "visits" was never used/]);
  t.match(await run('add', 'visits', 'one'), [2, /must be a whole number/]);
});

t.test('nc has lines for counters', async (t) => {
  const client = await Client.connect({ addresses: [server.address] });
  t.teardown(() => client.close());
  const input = new PassThrough();
  const output = new PassThrough();
  const answers = text(output);
  const ended = converse(client, input, output, { timeout: 5000, window: 16, json: false }, false);
  input.end('add a\nadd "b c" -7\nvalue a\nvalue "b c"\nadd a x\nvalue a 1\nadd\n');
  t.equal(await ended, 2);
  output.end();
  t.strictSame((await answers).split('\n'), [
    '1',
    '-7',
    '1',
    '-7',
    'ERR MALFORMED the number must be a whole number up to 2^53 - 1, not "x"',
    'ERR MALFORMED usage: value NAME',
    'ERR MALFORMED usage: add NAME [NUMBER] [--ttl]',
    '',
  ]);
});
