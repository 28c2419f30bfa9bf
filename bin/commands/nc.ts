import { isIPv6 } from 'node:net';
import type { Command } from 'commander';
import { Client } from '../../lib/client/client.ts';
import { connectOptions } from '../../lib/command-line/connect-options.ts';
import { untilStopped } from '../../lib/command-line/with-client.ts';
import {
  type ConnectionOptions,
  namespaceOption,
  securityOptions,
  isTimeoutGiven,
} from '../../lib/command-line/cluster-options.ts';
import { UsageError } from '../../lib/command-line/exit-codes.ts';
import { integer, time } from '../../lib/command-line/numbers.ts';
import { printError } from '../../lib/command-line/print.ts';
import type { LineOptions } from '../nc/line-runner.ts';
import { converse } from '../nc/converse.ts';
import { TappedChannel } from '../nc/tapped-channel.ts';

export function register(program: Command): void {
  const command = program
    .command('nc')
    .summary('run commands from stdin, like netcat: one line in, one line out')
    .description(
      'Reads one command per line from stdin and prints one line for each, in the same order. Commands are pipelined, and take effect in their order.',
    )
    .argument('[host:port]', 'node to connect to (default: --addr, $CORDWOOD_ADDR or the local cluster)')
    .argument('[port]', 'the port, if the first argument is only a host, as with netcat')
    .usage('[options] [host:port]')
    .option('--addr <list>', 'nodes to connect to: host:port,…');
  securityOptions(namespaceOption(command))
    .option(
      '--timeout <time>',
      'timeout for each command',
      time('--timeout', { min: 1, max: 3_600_000 }),
      10_000,
    )
    .option('--window <n>', 'maximum number of commands in flight', integer('--window', 1, 32_768), 4_096)
    .option('--json', 'print replies as JSON')
    .option(
      '--strict',
      'exit with status 1 if a line gets CONFLICT or NOT_FOUND, for example when another owner holds a lock',
    )
    .option('--shell', 'split lines as a shell does, so that short forms take quotes and options too')
    .option('--hex', 'print the protocol frames to stderr in hex')
    .addHelpText(
      'after',
      `
A line can be any data command, with its arguments and options:
  pop woodpile --wait 30s
  map put users ann "born in May" --ttl 1h
  merged add likes
Write a word with spaces as a JSON string. In the short forms below, a value is
the rest of the line, and must not contain an option. With --shell, it is one word:
  push woodpile 'red oak' --idempotency-key k1

Lines:
  push NAME VALUE   pop NAME   top NAME   size NAME
  create NAME   exists NAME   drop NAME   list [PREFIX]
  put MAP KEY VALUE   get MAP KEY   delete MAP KEY   keys MAP [PREFIX]
  lock NAME OWNER [TTL]   unlock NAME OWNER   holder NAME
  add COUNTER [N]   value COUNTER
  enqueue QUEUE VALUE   take QUEUE   jobs QUEUE
  ack QUEUE ID TOKEN   back QUEUE ID TOKEN   fail QUEUE ID TOKEN [REASON]
  send NAME [JSON]   ask NAME [JSON]
  status   help   quit   exit
send and ask call a custom state machine; their JSON needs no quotes around it.
help COMMAND describes one command.
Lists, and values that are not one line of text, are printed as JSON.
A command that fails prints ERR CODE message; a value that begins like that is
printed as a JSON string. Empty lines and lines that begin with # are skipped.
For an empty stack, pop and top print ERR EMPTY message, or {"empty":true} with --json.

  seq 100000 | sed 's/^/push 1 /' | cordwood nc | tail -1

In a terminal, Tab completes commands and names, Ctrl-R searches the history,
and Ctrl-C cancels a wait. status prints JSON only in a pipe or with --json.
Lines are saved in ~/.cordwood_history, or in $CORDWOOD_HISTORY (empty: nowhere).
A line is not saved if it begins with a space or appears to contain a secret.

A line that fails does not stop the others, and a pipe ends with a summary of its
failures on stderr. If the output is closed before the end of the input, nc stops
and reports how many lines it sent; with --strict, the exit status is then 3 or 4.
The exit status is the highest of any line:
  0  every line was answered, even if with EMPTY, NOT_FOUND or CONFLICT
  1  only with --strict: a line got NOT_FOUND or CONFLICT
  2  a line or an option is invalid
  3  a line was not executed, or no node could be reached
  4  the outcome of a line is unknown: it may have run`,
    )
    .action(runNc);
}

interface NcOptions extends ConnectionOptions, LineOptions {
  readonly hex?: boolean;
}

async function runNc(
  host: string | undefined,
  port: string | undefined,
  given: NcOptions,
  command: Command,
): Promise<void> {
  const options = { ...given, isTimeoutGiven: isTimeoutGiven(command) };
  const target = port === undefined ? host : `${isIPv6(host!) ? `[${host}]` : host}:${port}`;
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
  client.timeCallsInTurn();
  try {
    const { stdin, stdout } = process;
    const interactive = stdin.isTTY && stdout.isTTY;
    process.exitCode = await untilStopped(client, (stopping) =>
      converse(client, stdin, stdout, options, interactive, stopping, printError),
    );
  } finally {
    client.warnsOfDropped = false;
    await client.close();
  }
}
