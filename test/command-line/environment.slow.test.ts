import { Command, type Option } from 'commander';
import t from '../support/tap.ts';
import { register } from '../../bin/commands/start.ts';
import { readEnvironment, variableOf } from '../../bin/node/environment.ts';
import { readSettings } from '../../lib/command-line/arguments.ts';
import { cordwood } from '../support/run-program.ts';

const NEEDED = { CORDWOOD_ID: '1', CORDWOOD_CLUSTER: '127.0.0.1:1', CORDWOOD_PORT: '5' };

type Print = (text: string) => void;

/** `cordwood start`, which reads its options and starts nothing. `print` gets what it would write to stderr. */
function newCommand(print: Print = (text) => process.stderr.write(text)): Command {
  const program = new Command().exitOverride().configureOutput({ writeErr: print });
  register(program);
  return program.commands[0]!.action(() => undefined).exitOverride();
}

function optionsFrom(
  args: readonly string[],
  env: NodeJS.ProcessEnv,
  print?: Print,
): Record<string, unknown> {
  const command = newCommand(print);
  readEnvironment(command, args, env);
  command.parse([...args], { from: 'user' });
  readSettings(command);
  return command.opts();
}

/** One of them fits each option that takes only certain texts. */
const SAMPLES = ['117', '11700', '10.0.0.0/8', 'some.host:117', '117d'];

/** A value that the option takes, and not its default. */
function sampleOf({ argChoices, defaultValue, flags, parseArg }: Option): string {
  const fits = (sample: string): boolean => {
    try {
      parseArg?.<unknown>(sample, undefined);
      return true;
    } catch {
      return false;
    }
  };
  const sample = (argChoices ?? SAMPLES).find((each) => each !== defaultValue && fits(each));
  if (sample === undefined) throw new Error(`${flags} takes no sample: add one that it does`);
  return sample;
}

t.test('each option has an environment variable with the same effect', async (t) => {
  const { options } = newCommand();
  t.ok(options.length > 20);
  for (const option of options) {
    const takesValue = option.required || option.optional;
    const sample = takesValue ? sampleOf(option) : 'true';
    const byVariable = optionsFrom([], { ...NEEDED, [variableOf(option)]: sample });
    t.strictSame(
      byVariable,
      optionsFrom([option.long!, ...(takesValue ? [sample] : [])], NEEDED),
      option.flags,
    );
    t.not(byVariable[option.attributeName()], option.defaultValue, option.flags);
    t.strictSame(
      optionsFrom([], { ...NEEDED, [variableOf(option)]: `${sample}\r` }),
      byVariable,
      'a Windows file',
    );
  }
});

t.test('an option takes precedence over its variable, whatever that contains', async (t) => {
  const env = { ...NEEDED, CORDWOOD_PORT: 'x', CORDWOOD_HOST: '', CORDWOOD_ALLOW_HOST: 'a, b' };
  const args = ['--port=7', '--host', '::1', '--allow-host', 'c'];
  t.match(optionsFrom(args, env), { id: 1, port: 7, host: '::1', allowHost: ['c'] });
  t.strictSame(optionsFrom(args.slice(0, 3), env)['allowHost'], ['a', 'b']);
});

t.test('a variable can switch an option off', async (t) => {
  for (const off of ['false', '0', 'No', 'off'])
    t.not(optionsFrom([], { ...NEEDED, CORDWOOD_JOIN: off })['join'], true);
  t.equal(optionsFrom(['--join'], { ...NEEDED, CORDWOOD_JOIN: 'false' })['join'], true);
  t.equal(optionsFrom([], { ...NEEDED, CORDWOOD_NO_UI: 'true' })['ui'], false);
  t.equal(optionsFrom([], { ...NEEDED, CORDWOOD_NO_UI: 'false' })['ui'], true);
});

t.test('the error for a wrong or empty variable names it', async (t) => {
  const cases: [NodeJS.ProcessEnv, RegExp][] = [
    [
      { CORDWOOD_PORT: '70000' },
      /^CORDWOOD_PORT: --port must be a whole number from 0 to 65535, not "70000"$/,
    ],
    [{ CORDWOOD_JOIN: 'maybe' }, /^CORDWOOD_JOIN must be true or false, not "maybe"$/],
    [{ CORDWOOD_JOIN: '' }, /^CORDWOOD_JOIN is empty/],
    [{ CORDWOOD_DATA: ' ' }, /^CORDWOOD_DATA is empty: give it a value, or unset it$/],
    [{ CORDWOOD_AUTH: '' }, /^CORDWOOD_AUTH is empty/],
    [{ CORDWOOD_ALLOW_HOST: '' }, /^CORDWOOD_ALLOW_HOST is empty/],
    [{ CORDWOOD_LOG_LEVEL: 'loud' }, /^CORDWOOD_LOG_LEVEL: .*debug/],
  ];
  for (const [env, message] of cases)
    t.throws(() => optionsFrom([], { ...NEEDED, ...env }), { name: 'UsageError', message });
  t.equal(optionsFrom([], { ...NEEDED, CORDWOOD_CLUSTER_NAME: '' })['clusterName'], '');
});

t.test('Kubernetes variables for a service named cordwood are not settings', async (t) => {
  const injected = {
    CORDWOOD_SERVICE_HOST: '10.0.0.7',
    CORDWOOD_SERVICE_PORT: '12380',
    CORDWOOD_SERVICE_PORT_CLIENTS: '12380',
    CORDWOOD_PORT: 'tcp://10.0.0.7:12380',
    CORDWOOD_PORT_12380_TCP: 'tcp://10.0.0.7:12380',
    CORDWOOD_PORT_12380_TCP_PROTO: 'tcp',
    CORDWOOD_PORT_12380_TCP_PORT: '12380',
    CORDWOOD_PORT_12380_TCP_ADDR: '10.0.0.7',
  };
  const args = ['--id', '1', '--cluster', 'a:1'];
  t.strictSame(optionsFrom([...args, '--port', '3'], injected), optionsFrom([...args, '--port', '3'], {}));
  const printed: string[] = [];
  t.throws(() => optionsFrom(args, injected, (text) => printed.push(text)), {
    code: 'commander.missingMandatoryOptionValue',
  });
  t.strictSame(printed, ["error: required option '--port <port>' not specified\n"]);
});

t.test('the command reads its environment, and its help names the variables', async (t) => {
  const before = { ...process.env };
  t.teardown(() => (process.env = before));
  Object.assign(process.env, { CORDWOOD_ID: '3', CORDWOOD_CLUSTER: 'a:1', CORDWOOD_PORT: '1' });
  const { code, stderr } = await cordwood(['start']);
  t.match(stderr, /^cordwood: --id 3: --cluster names 1 node/);
  t.equal(code, 2);
  process.env['CORDWOOD_ID'] = 'wrong';
  const help = await cordwood(['start', '--help']);
  t.equal(help.code, 0);
  const text = help.stdout.replaceAll(/\s+/g, ' ');
  for (const option of newCommand().options) t.match(text, `(env: ${variableOf(option)})`);
});

t.test('nodes of a local cluster ignore variables of the user', async (t) => {
  const args = ['--id', '1', '--cluster', 'a:1', '--port', '3'];
  const env = { CORDWOOD_SUPERVISED: '1', CORDWOOD_PEER_LISTEN: 'b:2' };
  t.strictSame(optionsFrom(args, env), optionsFrom(args, {}));
});
