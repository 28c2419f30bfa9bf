// What `cordwood nc` does for a person: help, completion, history, Ctrl-C, and warnings about lines.
import { once } from 'node:events';
import { readFileSync, statSync } from 'node:fs';
import { connect } from 'node:net';
import { PassThrough } from 'node:stream';
import { converse } from '../../bin/nc/converse.ts';
import { complete, endsWithStackName, helpOn } from '../../bin/nc/line-help.ts';
import { Client, defineMachine } from '../../lib/index.ts';
import { shellWords } from '../../lib/operations/shell-words.ts';
import { startServer } from '../../lib/server.ts';
import { startTestNode } from '../../lib/testing/test-node.ts';
import t, { type Test } from '../support/tap.ts';
import { testDir } from '../support/test-dir.ts';
import { until } from '../support/until.ts';
import { run } from './support/run-command.ts';

const { client, node, close } = await startTestNode();
const limits = { handshakeTimeoutMs: 1000, loopbackSilenceMs: 600_000 };
const server = await startServer({ node, listen: { port: 0 }, limits });
t.teardown(() => server.close().then(close));
const [host, port] = server.address.split(':') as [string, string];

t.test('Ctrl-C cancels a wait, and the next session has the history without secrets', async (t) => {
  const file = (process.env['CORDWOOD_HISTORY'] = `${testDir(t)}/history`);
  const open = () => {
    const [input, output] = [new PassThrough(), new PassThrough()];
    let shown = '';
    output.on('data', (chunk: Buffer) => (shown += chunk.toString()));
    const own = Client.local(node);
    t.teardown(() => own.close());
    const ended = converse(own, input, output, { timeout: 60_000, window: 16 }, true);
    return { input, ended, shows: (text: RegExp) => until(`the output has ${text}`, () => text.test(shown)) };
  };
  const first = open();
  first.input.write('pop waiting --wait 1h\r');
  await until('it waits', () => node.metrics().takers === 1);
  first.input.write('\x03');
  await first.shows(/ERR (ABORTED|EMPTY)/);
  first.input.write(
    'discarded\x03push waiting oak\rauth hunter2\r put m k hidden\rput m password hunter2\rtop waiting\r',
  );
  await first.shows(/oak\n/);
  first.input.write('\x03');
  await first.ended;
  t.equal(readFileSync(file, 'utf8'), 'pop waiting --wait 1h\npush waiting oak\ntop waiting\n');
  if (process.platform !== 'win32') t.equal(statSync(file).mode & 0o777, 0o600);
  const second = open();
  second.input.write('\x1b[A\rexit\r');
  t.equal(await second.ended, 0);
  await second.shows(/oak\n/);
});

/** Starts an interactive session without a history file. */
function session(t: Test, json = false) {
  const { env } = process;
  t.intercept(process, 'env', { value: { ...env, TERM: 'xterm', CORDWOOD_HISTORY: '' } });
  const [input, output] = [new PassThrough(), new PassThrough()];
  let shown = '';
  output.setEncoding('utf8').on('data', (chunk: string) => (shown += chunk));
  const own = Client.local(node);
  const ended = converse(own, input, output, { timeout: 60_000, window: 16, json }, true);
  t.teardown(async () => {
    input.end();
    await ended;
    await own.close();
  });
  /** Types keys, and waits until the output that follows them matches. */
  return async (keys: string, expected: RegExp): Promise<void> => {
    shown = '';
    input.write(keys);
    await until(
      () => `${expected} in ${JSON.stringify(shown)}`,
      () => expected.test(shown),
    );
  };
}

t.test('Ctrl-R searches the history', async (t) => {
  const type = session(t);
  await type('push found 薪 1\rpush found oak\rpush found 薪 2\r', /^3$/m);
  await type('\x12薪', /\(reverse-i-search\)'薪': \S*push found 薪 2$/);
  await type('\x12', /push found 薪 1$/);
  await type('\x12', /\(failed reverse-i-search\)'薪': \S*push found 薪 1$/);
  await type('\r', /^4$/m);
  // Backspace corrects the query, and an arrow key ends the search so that the line can be edited.
  await type('\x12oax\x7f\x1b[D', /cordwood> /);
  await type('r', /oark/);
  await type('\r', /^5$/m);
  await type('push found \x12oa\x03ash\r', /^6$/m);
  t.strictSame(await client.stack('found').popMany(3), ['ash', 'oark', '薪 1']);
});

t.test('status is formatted for a person, and is JSON for a program', async (t) => {
  await session(t)('status\r', /^Role +leader in term \d+\nLeader +this node\nLog +last index \d+/m);
  await session(t, true)('status\r', /^\{"id":1,.*\}$/m);
  t.match(JSON.parse((await run(['nc', server.address], { input: 'status\n' })).stdout), { role: 'leader' });
});

t.test('comment lines have no reply', async (t) => {
  const input = '# fill the stack\n \t#indented\npush notes # a value\npop notes\n';
  for (const flags of [[], ['--shell']]) {
    const lines = flags.length === 0 ? input : input.replace('# a value', "'# a value'");
    const { code, stdout, stderr } = await run(['nc', server.address, ...flags], { input: lines });
    t.strictSame([code, stdout, stderr], [0, '1\n# a value\n', '']);
  }
  const lost = await run(['nc', server.address], { input: '# old line ends\rpush notes 1\r' });
  t.match(lost.stdout, /^ERR MALFORMED the lines end with carriage returns/);
  await session(t)('# a note\r', /\n.*cordwood> /);
});

t.test('words beyond ASCII are echoed as they were typed', async (t) => {
  const { stdout } = await run(['nc', server.address], {
    input: `Größe a\n プッシュ\n${'薪'.repeat(41)}\npop a --待つ\n`,
  });
  t.match(stdout.split('\n'), ['"Größe"', '"プッシュ"', `"${'薪'.repeat(40)}"`, '--待つ', '']);
});

t.test('Tab completes the names of stacks, and a misspelt command gets a suggestion', async (t) => {
  for (const name of ['woodpile', 'woodshed', 'woodpile\x1b[2J', 'woodpile two'])
    await client.stack(name).push('birch');
  const type = session(t);
  await type('size woodp', /woodp/);
  await type('\t', /ile /);
  await type('\r', /\n.*1\n/);
  await type('move woodpile woods', /woods/);
  await type('\t', /hed /);
  await type('\r', /birch/);
  await type('psuh woodpile oak\r', /unknown command "psuh" \(did you mean push\?\); try help/);
  const lines = ['pop ', 'pop w', 'pop', 'push woodpile w', 'pop woodpile --w', 'get w', 'help pop'];
  t.strictSame(lines.filter(endsWithStackName), ['pop ', 'pop w']);
});

t.test('completion and help', async (t) => {
  t.strictSame(complete('pu', false), [['push ', 'put '], 'pu']);
  t.strictSame(complete('help map pu', false), [['put '], 'pu']);
  t.strictSame(complete('pop pile --w', false), [['--wait '], '--w']);
  t.strictSame(
    [false, true].map((shell) => complete('push pile oak --id', shell)[0]),
    [[], ['--idempotency-key ']],
  );
  t.ok(
    helpOn('', true)
      .split('\n')
      .every((line) => line.length <= 100),
  );
  for (const lines of [helpOn('', true).split('\n'), helpOn('', false).split(' | ')])
    t.equal(
      lines
        .slice(0, 14)
        .map((line) => /\w+/.exec(line)![0])
        .join(' '),
      'push pop top size list create exists range move trim clear rename drop put',
      "the stack's commands come first",
    );
  t.match(helpOn('pop', true), /^pop NAME\n.*--wait/s);
  t.match(helpOn('map put', true), /^ +--idempotency-key +a command that is repeated/m);
  t.notMatch(helpOn('map put', true), /^ +--\S+$/m, 'every option has a description');
  for (const topic of ['', 'pop', 'queue', 'exit']) t.notMatch(helpOn(topic, false), /\n/);
});

t.test('an option in a value is refused, and --shell applies it', async (t) => {
  const plain = await run(['nc', host, port], {
    input: 'push plain oak --idempotency-key k1\npush plain git push --force\n',
  });
  t.match(plain, {
    code: 2,
    stdout: /^ERR MALFORMED --idempotency-key could be an option .*--shell.*\n1\n$/,
  });
  t.strictSame(await client.stack('plain').popMany(5), ['git push --force']);
  const input = `${"push pile 'red oak' --idempotency-key k1\n".repeat(2)}put codes ann "1 2" --ttl 1h\n\nput codes bob 1 2\nwrong\n`;
  const { code, stderr } = await run(['nc', '--shell', server.address], { input });
  t.strictSame(
    [code, await client.stack('pile').popMany(5), await client.map('codes').get('ann')],
    [2, ['red oak'], '1 2'],
  );
  t.match(stderr, /^cordwood: 2 of 5 lines failed\. The first was line 5: MALFORMED usage: put .*\n$/);
});

t.test('words are split as in a shell', async (t) => {
  const line = String.raw` a\ b '' "c \"d\" \n"'$e\'  f`;
  t.strictSame(shellWords(Buffer.from(line)).map(String), ['a b', '', 'c "d" \\n$e\\', 'f']);
  for (const bad of ["it's", 'a\\']) t.throws(() => shellWords(Buffer.from(bad)), { code: 'MALFORMED' });
});

t.test('send and ask reach a custom state machine', async (t) => {
  const machine = defineMachine({
    name: 'sum',
    version: 1,
    initial: () => ({ total: 0 }),
    apply: (state, { by }: { by: number }) => (state.total += by),
    query: (state) => state,
  });
  const own = await startTestNode({ machine, after: (close) => t.teardown(close) });
  await using ownServer = await startServer({ node: own.node, listen: { port: 0 } });
  const { stdout } = await run(['nc', ownServer.address], {
    input: 'send {"by": 2}\nsend {"by": 3}\nask null\nsend {\n',
  });
  t.match(stdout, /^2\n5\n\{"total":5\}\nERR MALFORMED .*\n$/);
});

t.test('a silent connection on loopback outlasts the handshake timeout', async (t) => {
  const person = connect(Number(port), host);
  await once(person, 'connect');
  // This later connection is closed at its handshake timeout, because it has sent half of a preamble.
  const stalled = connect(Number(port), host).resume();
  stalled.write(Uint8Array.of(0xf5));
  await once(stalled, 'close');
  person.end('push typed oak\n');
  t.equal((await person.toArray()).join(''), ':1\r\n');
});
