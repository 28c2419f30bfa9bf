import { Command } from 'commander';
import t from '../support/tap.ts';
import { clusterAddresses } from '../../lib/command-line/addresses.ts';
import { main } from '../../bin/main.ts';

/** What the command says and ends with; nothing is sent, because all of it is refused before. */
async function run(...args: string[]): Promise<{ code: number; said: string }> {
  const said: string[] = [];
  const { write } = process.stderr;
  process.stderr.write = (text: string) => said.push(text) > 0;
  try {
    return { code: await main(args), said: said.join('') };
  } finally {
    process.stderr.write = write;
  }
}

const CLUSTER = ['--id', '1', '--cluster', '127.0.0.1:1', '--port', '0'];

t.test('an empty option or argument is refused before anything is done', async (t) => {
  const cases: [string[], RegExp][] = [
    [['push', 'jobs', '1', '--addr', ''], /^cordwood: --addr is empty/],
    [['push', 'jobs', '1', '--addr=  '], /--addr is empty/],
    [['push', '', '1', '--addr', '127.0.0.1:1'], /<name> is empty/],
    [['push', 'jobs', '1', '--idempotency-key', ''], /--idempotency-key/],
    [['push', 'jobs', '1', '--timeout', ''], /--timeout/],
    [['status', '--addr', ''], /--addr is empty/],
    [['nc', '--addr', ''], /--addr is empty/],
    [['nc', ''], /host:port.* is empty/],
    [['member', 'add', '4', 'a:1', '--addr', ''], /--addr is empty/],
    [['member', 'add', '4', ''], /host:port.* is empty/],
    [['backup', ''], /<file> is empty/],
    [['restore', 'file', '--data', '', '--cluster', 'a:1'], /--data is empty/],
    [['restore', 'file', '--data', 'x', '--cluster', 'a:1', '--new-id', ''], /--new-id is empty/],
    [['recover', ''], /<dir> is empty/],
    [['inspect', ''], /<path> is empty/],
    [['local', 'up', '--data', ''], /--data is empty/],
    [['local', 'down', '--data', ''], /--data is empty/],
    [['start', ...CLUSTER, '--data', ''], /--data is empty/],
    [[...CLUSTER, '--host', ''], /--host is empty/],
    [[...CLUSTER, '--client-address', ''], /--client-address is empty/],
    [[...CLUSTER, '--peer-listen', ''], /--peer-listen is empty/],
    [[...CLUSTER, '--allow-host', ''], /--allow-host is empty/],
    [['start', '--id', '1', '--cluster', '', '--port', '0'], /--cluster is empty/],
  ];
  for (const [args, message] of cases) {
    const { code, said } = await run(...args);
    t.equal(code, 2, args.join(' '));
    t.match(said, message);
  }
});

t.test('every option that takes a text is refused when it is empty', async (t) => {
  // Those that mean the same without it.
  const mayBeEmpty = ['--after', '--cluster-name'];
  const { readSettings } = await import('../../lib/command-line/arguments.ts');
  for (const flag of ['--anything', ...mayBeEmpty]) {
    const command = new Command('x')
      .option(`${flag} <${flag === '--cluster-name' ? 'cluster' : 'text'}>`)
      .action(() => undefined);
    command.parse([flag, ''], { from: 'user' });
    if (mayBeEmpty.includes(flag)) t.doesNotThrow(() => readSettings(command));
    else
      t.throws(() => readSettings(command), {
        message: `${flag} is empty: give it a value, or leave it out`,
      });
  }
});

t.test('an empty CORDWOOD_ADDR does not count as unset', async (t) => {
  const before = process.env['CORDWOOD_ADDR'];
  t.teardown(() => {
    if (before === undefined) delete process.env['CORDWOOD_ADDR'];
    else process.env['CORDWOOD_ADDR'] = before;
  });
  for (const empty of ['', ' ']) {
    process.env['CORDWOOD_ADDR'] = empty;
    t.throws(() => clusterAddresses(undefined), { name: 'UsageError', message: /CORDWOOD_ADDR is empty/ });
    t.strictSame(clusterAddresses('127.0.0.1:5'), ['127.0.0.1:5']);
  }
  delete process.env['CORDWOOD_ADDR'];
  t.equal(clusterAddresses(undefined).length, 5);
});
