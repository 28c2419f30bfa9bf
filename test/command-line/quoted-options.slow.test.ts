// @shares-process
import { Command } from 'commander';
import { existsSync, mkdirSync } from 'node:fs';
import { homedir } from 'node:os';
import path from 'node:path';
import t from '../support/tap.ts';
import { register } from '../../bin/commands/start.ts';
import { readEnvironment, unusedVariables } from '../../bin/node/environment.ts';
import { acceptQuotes, pathOf, readPaths } from '../../lib/command-line/arguments.ts';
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
  readPaths(command);
  return command.opts();
}

t.test('quotes and spaces around a value make no difference', async (t) => {
  const more = { CORDWOOD_LOG_LEVEL: 'warn', CORDWOOD_JOIN: 'true', CORDWOOD_DATA: '/no/such dir' };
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
    t.match(optionsFrom([], Object.fromEntries(quoted) as NodeJS.ProcessEnv), { ...plain, cluster: /a:1/ });
  }
  const args = ['--id="3"', '--cluster=a:1', "--port='5'", '--log-level="warn"', '--join'];
  t.strictSame(optionsFrom([...args, '--data="/no/such dir"']), plain);
  const name = optionsFrom([], { ...PLAIN, CORDWOOD_CLUSTER_NAME: '"a"' })['clusterName'];
  t.equal(name, '"a"', 'the other nodes may have been started with it');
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

t.test('unknown variables that look like settings are reported', async (t) => {
  const env = { ...PLAIN, CORDWOOD_DATA_DIR: '/data', CORDWOOD_ELECTION_TIMEOUT: '5', CORDWOOD_PEERS: 'a' };
  const others = { CORDWOOD_ADDR: 'a', CORDWOOD_JOB_ID: '1', CORDWOOD_UI_SERVICE_HOST: 'a', HOME: '/' };
  t.strictSame(unusedVariables(newCommand(), { ...env, ...others, CORDWOOD_PORT_1_TCP: 'a' }), [
    'CORDWOOD_DATA_DIR (did you mean CORDWOOD_DATA?)',
    'CORDWOOD_ELECTION_TIMEOUT (did you mean CORDWOOD_ELECTION_TIMEOUT_MS?)',
    'CORDWOOD_PEERS',
  ]);
  t.strictSame(unusedVariables(newCommand(), { ...PLAIN, ...others }), []);
  t.strictSame(unusedVariables(newCommand(), { ...env, CORDWOOD_SUPERVISED: '1' }), []);
});
