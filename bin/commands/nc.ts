import type { Command } from 'commander';
import { Client } from '../../lib/client/index.ts';
import { connectOptions } from '../../lib/command-line/connect-options.ts';
import { untilStopped } from '../../lib/command-line/with-client.ts';
import {
  type ConnectionOptions,
  namespaceOption,
  securityOptions,
} from '../../lib/command-line/cluster-options.ts';
import { UsageError } from '../../lib/command-line/exit-codes.ts';
import { integer, time } from '../../lib/command-line/numbers.ts';
import type { LineOptions } from '../nc/line-runner.ts';
import { converse } from '../nc/converse.ts';
import { TappedChannel } from '../nc/tapped-channel.ts';

export function register(program: Command): void {
  const command = program
    .command('nc')
    .summary('run commands from stdin, like netcat: one line in, one line out')
    .description(
      'Reads one command per line from stdin and prints one line for each, in the same order. Commands are pipelined.',
    )
    .argument('[host:port]', 'node to connect to (default: --addr, $CORDWOOD_ADDR or the local cluster)')
    .option('--addr <list>', 'nodes to connect to: host:port,…');
  securityOptions(namespaceOption(command))
    .option(
      '--timeout <ms>',
      'time limit for each command',
      time('--timeout', { min: 1, max: 3_600_000 }),
      10_000,
    )
    .option('--window <n>', 'most commands in flight at a time', integer('--window', 1, 32_768), 4_096)
    .option('--json', 'print replies as JSON')
    .option('--strict', 'exit with 1 if a line gets CONFLICT or NOT_FOUND, as for a lock that another holds')
    .option('--hex', 'print the frames to stderr in hex')
    .addHelpText(
      'after',
      `
A line has the words and options of any command for data:
  pop woodpile --wait 30
  map put users ann "born in May" --ttl 1h
  merged add likes
Write a word with spaces as a JSON string. In the short forms below, a value is
the rest of the line.

Lines:
  push NAME VALUE   pop NAME   top NAME   size NAME
  create NAME   exists NAME   drop NAME   list [PREFIX]
  put MAP KEY VALUE   get MAP KEY   delete MAP KEY   keys MAP [PREFIX]
  lock NAME OWNER [MS]   unlock NAME OWNER   holder NAME
  add COUNTER [N]   value COUNTER
  enqueue QUEUE VALUE   take QUEUE   jobs QUEUE
  ack QUEUE ID TOKEN   back QUEUE ID TOKEN   fail QUEUE ID TOKEN [REASON]
  status   help   quit
Lists, and values that are not one line of text, are printed as JSON.
A command that fails prints ERR CODE message; a value that begins like that is
printed as a JSON string. Empty lines are skipped.
For an empty stack, pop and top print ERR EMPTY message, or {"empty":true} with --json.

  seq 100000 | sed 's/^/push 1 /' | cordwood nc | tail -1

A line that fails does not stop the others. The exit status is the highest of any line:
  0  every line was answered, also with EMPTY, NOT_FOUND or CONFLICT
  1  only with --strict: a line got NOT_FOUND or CONFLICT
  2  a line or an option is invalid
  3  a line was not carried out, or no node could be reached
  4  the outcome of a line is unknown: it may have run`,
    )
    .action(runNc);
}

interface NcOptions extends ConnectionOptions, LineOptions {
  readonly hex?: boolean;
}

async function runNc(target: string | undefined, options: NcOptions): Promise<void> {
  if (target !== undefined && options.addr !== undefined)
    throw new UsageError('give host:port or --addr, not both');
  const settings = {
    ...connectOptions(options, target),
    timeoutMs: options.timeout,
    connectTimeoutMs: options.timeout,
  };
  const client = await (options.hex === true
    ? Client.connect(settings, (address, tls) => new TappedChannel(address, tls))
    : Client.connect(settings));
  try {
    const { stdin, stdout } = process;
    const interactive = stdin.isTTY && stdout.isTTY;
    process.exitCode = await untilStopped(client, (stopping) =>
      converse(client, stdin, stdout, options, interactive, stopping),
    );
  } finally {
    client.warnsOfDropped = false;
    await client.close();
  }
}
