// @shares-process
import { Command } from 'commander';
import { existsSync, mkdirSync } from 'node:fs';
import { homedir } from 'node:os';
import path from 'node:path';
import t from '../support/tap.ts';
import { register } from '../../bin/commands/start.ts';
import { readEnvironment, readNodeSettings } from '../../bin/node/environment.ts';
import { acceptQuotes, readSettings } from '../../lib/command-line/arguments.ts';
import { pathOf } from '../../lib/command-line/setting-types.ts';
import { testDir } from '../support/test-dir.ts';

const PLAIN = { CORDWOOD_ID: '3', CORDWOOD_CLUSTER: 'a:1', CORDWOOD_PORT: '5' };

function newCommand(): Command {
  const program = new Command().exitOverride().configureOutput({ writeErr: () => undefined });
  register(program);
  acceptQuotes(program);
  return program.commands[0]!.action(() => undefined).exitOverride();
}

function optionsFrom(args: readonly string[], env: NodeJS.ProcessEnv = {}): Record<string, unknown> {
  const command = newCommand();
  readEnvironment(command, args, env);
  command.parse([...args], { from: 'user' });
  readNodeSettings(command);
  readSettings(command);
  return command.opts();
}

t.test('quotes and spaces around a value make no difference', async (t) => {
  const more = {
    CORDWOOD_LOG_LEVEL: 'warn',
    CORDWOOD_JOIN: 'true',
    CORDWOOD_DATA: '/no/such dir',
    CORDWOOD_BACKUP_TO: 's3://a/b?c=d',
    CORDWOOD_STATSD_PREFIX: 'shop',
  };
  const plain = optionsFrom([], { ...PLAIN, ...more });
  for (const [before, after] of [
    ['"', '"'],
    ["'", "'"],
    ['" ', ' "'],
    [' ', ' '],
  ]) {
    const quoted = Object.entries({ ...PLAIN, ...more }).map(([name, value]) => [
      name,
      `${before}${value}${after}`,
    ]);
    t.strictSame(optionsFrom([], Object.fromEntries(quoted) as NodeJS.ProcessEnv), plain);
  }
  const args = [
    '--id="3"',
    '--cluster=a:1',
    "--port='5'",
    '--log-level="warn"',
    '--join',
    '--backup-to="s3://a/b?c=d"',
    '--statsd-prefix= shop',
  ];
  t.strictSame(optionsFrom([...args, '--data="/no/such dir"']), plain);
  t.match(optionsFrom([], { ...PLAIN, CORDWOOD_CLUSTER_NAME: '"a"' }), {
    clusterName: /^a$/,
    writtenClusterName: '"a"',
  });
});

t.test('a path is converted as in a shell', async (t) => {
  t.equal(pathOf('~/data', '--data'), path.join(homedir(), 'data'));
  t.equal(pathOf('"~/data"', '--data'), path.join(homedir(), 'data'));
  t.equal(pathOf('~data', '--data'), '~data');
  t.equal(pathOf('100%/a$', '--data'), '100%/a$');
  for (const text of ['$DATA/1', '"${DATA}"', '/data/$(POD_NAME)', '%APPDATA%\\data'])
    t.throws(() => pathOf(text, '--data'), {
      name: 'UsageError',
      message: /^--data: \S+ was not expanded in /,
    });
});

t.test('an existing directory with such a name is used', async (t) => {
  const odd = path.join(testDir(t), '"$DATA"');
  mkdirSync(odd);
  t.ok(existsSync(odd));
  t.equal(pathOf(odd, '--data'), odd);
});
