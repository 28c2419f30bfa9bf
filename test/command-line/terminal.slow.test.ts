// What others have stored or called something, on the terminal of whoever looks at it.
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import t from '../support/tap.ts';
import { converse } from '../../bin/nc/converse.ts';
import { visibleText } from '../../lib/command-line/print.ts';
import { Client } from '../../lib/client.ts';
import { startServer } from '../../lib/server.ts';
import { FakeNode } from '../server/support/fake-node.ts';
import { CommandHost } from '../bin/support/run-command.ts';

/** Clears the screen, in both ways to write that, sets a title, goes back in the line, and turns the rest round. */
const HOSTILE = 'a\u001b[2J\u009b2J\u001b]0;title\u0007\r\u007f\u202eb';
const SHOWN = 'a\\u001b[2J\\u009b2J\\u001b]0;title\\u0007\\u000d\\u007f\\u202eb';

const node = new FakeNode();
const server = await startServer({ node, listen: { port: 0 } });
node.leader = { id: 1, address: server.address };
const client = await Client.connect({ addresses: [server.address] });
const host = new CommandHost();
t.teardown(async () => {
  await host.close();
  await client.close();
  await server.close();
});

const print = async (isTerminal: boolean, ...args: string[]): Promise<string> =>
  (await host.run(args, { CORDWOOD_ADDR: server.address }, isTerminal)).stdout;

t.test('names are escaped on a terminal, without changing JSON', async (t) => {
  await client.stack(HOSTILE).push(1);
  for (const isTerminal of [true, false]) {
    t.equal(await print(isTerminal, 'list'), `1\t${SHOWN}\n`);
    const json = await print(isTerminal, 'list', '--json');
    t.notMatch(json, /[^\P{Cc}\n]|\u202e/u);
    t.strictSame(JSON.parse(json), { stacks: [{ name: HOSTILE, size: 1 }] });
  }
  await client.stack(HOSTILE).drop();
});

t.test('a value is escaped on a terminal, and unchanged in a pipe', async (t) => {
  const value = `one\r\n\ttwo ${HOSTILE}`;
  await client.stack('s').push(value);
  t.equal(await print(true, 'top', 's'), `one\r\n\ttwo ${SHOWN}\n`);
  t.equal(await print(true, 'top', 's', '--raw'), `one\r\n\ttwo ${SHOWN}`);
  t.equal(await print(true, 'pop', 's', '--count', '1'), `one\r\n\ttwo ${SHOWN}\n`);
  await client.stack('s').push(value);
  t.equal(await print(false, 'top', 's'), `${value}\n`);
  t.equal(await print(false, 'pop', 's', '--raw'), value);
});

t.test('nc escapes values in the same way', async (t) => {
  const value = HOSTILE.replace('\r', '');
  await client.stack('nc').push(value);
  for (const [isTTY, shown] of [
    [true, SHOWN.replace('\\u000d', '')],
    [false, value],
  ] as const) {
    const input = new PassThrough();
    const output = Object.assign(new PassThrough(), { isTTY });
    input.end('top nc\n');
    await converse(client, input, output, { timeout: 5_000, window: 1 }, false);
    output.end();
    t.equal(await text(output), `${shown}\n`);
  }
});

t.test('escaping a large text takes proportional time', async (t) => {
  const large = 'x\u001b\n'.repeat(1 << 18);
  t.equal(visibleText(large), 'x\\u001b\n'.repeat(1 << 18));
});
