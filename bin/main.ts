import { Command, CommanderError } from 'commander';
import { EXIT_CODE_HELP, ExitCode, describeFailure } from './command-line/exit-codes.ts';
import { readEnvironment } from './command-line/environment.ts';
import { acceptQuotes, joinLists, readPaths, refuseEmpty } from './command-line/arguments.ts';
import { debugStack } from '../lib/util/logger.ts';
import { VERSION } from '../lib/version.ts';
import { OPERATIONS } from '../protocol/machines/tables.ts';
import { type CommandModule, DATA_COMMANDS } from './data/data-commands.ts';

const cluster = (): Promise<CommandModule> => import('./commands/cluster.ts');
const files = (): Promise<CommandModule> => import('./commands/files.ts');

const COMMANDS: Readonly<Record<string, () => Promise<CommandModule>>> = {
  start: () => import('./commands/start.ts'),
  local: () => import('./commands/local.ts'),
  ...DATA_COMMANDS,
  watch: () => import('./data/watch.ts'),
  lock: () => import('./data/lock.ts'),
  nc: () => import('./commands/nc.ts'),
  dapr: () => import('./commands/dapr.ts'),
  status: cluster,
  members: cluster,
  member: () => import('./commands/member.ts'),
  transfer: cluster,
  activate: cluster,
  explain: cluster,
  reload: cluster,
  token: () => import('./commands/token.ts'),
  backup: files,
  restore: files,
  inspect: files,
  recover: files,
  cert: () => import('./commands/cert.ts'),
};

/** Runs the command line and resolves to the exit status. */
export async function main(args: readonly string[]): Promise<number> {
  const [first] = args;
  // `cordwood --id 1 --cluster … --port …`, without `start`, is the original way to start a node.
  const given =
    first?.startsWith('-') === true && !TOP_LEVEL.has(first)
      ? ['start', ...joinLists(args)]
      : joinLists(args);
  const program = newProgram();
  const named = Object.hasOwn(COMMANDS, given[0] ?? '') ? COMMANDS[given[0]!] : undefined;
  const wanted =
    named !== undefined ? [named] : ASKS_VERSION.has(given[0] ?? '') ? [] : Object.values(COMMANDS);
  for (const load of new Set(wanted)) (await load()).register(program);
  try {
    if (given.length === 0) program.help();
    acceptQuotes(program);
    const start = program.commands.find((command) => command.name() === 'start');
    if (given[0] === 'start') readEnvironment(start!, given);
    await program.parseAsync(given, { from: 'user' });
    return Number(process.exitCode ?? ExitCode.ok);
  } catch (error) {
    // Commander has already printed its message.
    if (error instanceof CommanderError)
      return error.exitCode === 0 || given.length === 0 ? ExitCode.ok : ExitCode.usage;
    debugStack(error);
    const { line, exitCode } = describeFailure(error);
    process.stderr.write(`${line}\n`);
    return exitCode;
  }
}

/** Commands that change nothing, besides those for data. */
const READS = [
  'status',
  'members',
  'explain',
  'inspect',
  'help',
  'watch',
  'map watch',
  'cert show',
  'local status',
];

/** Whether a command line changes nothing. */
export function onlyReads(args: readonly string[]): boolean {
  const [first = ''] = args;
  if (first === '' || first.startsWith('-')) return args.length <= 1;
  const ofData = OPERATIONS.flatMap(({ right, command }) => (right === 'read' ? (command ?? []) : []));
  const named = (usage: string): boolean =>
    usage.split(' ').every((word, i) => word === args[i] || /^[<[]/.test(word));
  return [...READS, ...ofData].some(named);
}

const ASKS_VERSION: ReadonlySet<string> = new Set(['-V', '--version']);
const TOP_LEVEL: ReadonlySet<string> = new Set(['-h', '--help', ...ASKS_VERSION]);

/** Puts commander's message on one line, including the suggestion that it prints on a line of its own. */
function errorLine(text: string): string {
  return text
    .trimEnd()
    .replace(/^error: /, 'cordwood: ')
    .replace(/\n\(Did you mean (.*)\?\)$/s, ' (did you mean $1?)')
    .replaceAll('\n', ' ')
    .replace(/unknown option '-[^-][^']*'$/, '$& (put -- before an argument that begins with a dash)');
}

function newProgram(): Command {
  const program = new Command('cordwood')
    .configureHelp({
      argumentTerm: (argument) => (argument.required ? argument.name() : `[${argument.name()}]`),
    })
    .description('Replicated, fault-tolerant maps, queues, locks and stacks: run a cluster and use it.')
    .version(VERSION, '-V, --version', 'print the version')
    .helpOption('-h, --help', 'print this help')
    .helpCommand('help [command]', 'print help for a command')
    .showSuggestionAfterError()
    .exitOverride()
    .hook('preAction', (_program, command) => {
      refuseEmpty(command);
      readPaths(command);
    })
    .configureOutput({ outputError: (text, write) => write(`${errorLine(text)}\n`) })
    .addHelpText(
      'after',
      `
Try it:
  cordwood local up                 run five nodes on this machine
  cordwood push jobs "first one"    in another terminal
  cordwood pop jobs
  curl http://127.0.0.1:12380/      the same over HTTP

Options without a command start a node:
  cordwood --id 1 --cluster http://127.0.0.1:12379 --port 12380

Options that take <ms> or <seconds> also take a time with its unit: 500ms, 30s,
5m, 12h, 7d.
${EXIT_CODE_HELP}`,
    );
  return program;
}
