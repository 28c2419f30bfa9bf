import type { ChildProcess } from 'node:child_process';
import { clearTimeout, setTimeout } from 'node:timers';
import type { Command } from 'commander';
import type { Client } from '../../client/client.ts';
import type { HeldLock } from './client/held-lock.ts';
import { Lock } from './client/lock.ts';
import { oneLine } from '../../util/text.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { DEFAULT_LEASE_MS, Locks, MAX_LEASE_MS, MAX_LOCK_DELAY_MS, MAX_PERMITS } from './operations.ts';
import { whileConnected, withClient } from '../../command-line/with-client.ts';
import {
  clusterOptions,
  namespaceOption,
  stayInNamespace,
  type ClusterOptions,
} from '../../command-line/cluster-options.ts';
import { NegativeAnswer, UsageError } from '../../command-line/exit-codes.ts';
import { integer, time } from '../../command-line/numbers.ts';
import { runCommand } from '../../command-line/operation-commands.ts';
import { printError, printLine } from '../../command-line/print.ts';
import { hasNotStarted, signalProgram, startProgram } from '../../command-line/child-program.ts';
import { exitStatusOf, whenNpmStops } from '../../command-line/stop-signals.ts';

const LONGEST_WAIT_MS = 0x7fffffff;
/** How long a program has to end after the lock is lost. */
const GRACE_MS = 5000;
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR2'] as const;
/** Exit statuses with which shells report a program that cannot be run. */
const NOT_FOUND = 127;
const NOT_EXECUTABLE = 126;

export function register(program: Command): void {
  const lock = program
    .command('lock')
    .summary('run a program while holding a lock')
    .description(
      'Runs a program while holding a lock, and exits with its status. Waits for the lock if ' +
        'another client holds it. If the lock is lost, the program gets SIGTERM, and SIGKILL five ' +
        'seconds later. On Windows it is terminated immediately.\n\nWithout a program: prints who ' +
        'holds the lock (token, tab, owner), with exit status 1 if nobody does. Without a name: ' +
        'prints all locks (holders, tab, waiting clients, tab, name).',
    )
    .argument('[name]', 'name of the lock')
    .argument('[program...]', 'the program and its arguments, after --')
    .option(
      '--wait <time>',
      'how long to wait, such as 30s; exit status 1 after that',
      time('--wait', { min: 0, max: LONGEST_WAIT_MS }),
    )
    .option(
      '--ttl <time>',
      'lease duration: after this time without a renewal, another client can acquire the lock',
      time('--ttl', { min: 100, max: MAX_LEASE_MS }),
      DEFAULT_LEASE_MS,
    )
    .option(
      '--delay <time>',
      "how long the lock stays unavailable after this process's lease expires",
      time('--delay', { min: 0, max: MAX_LOCK_DELAY_MS }),
    )
    .option('--permits <n>', 'maximum number of concurrent holders', integer('--permits', 1, MAX_PERMITS), 1)
    .option('--release <owner>', 'forcibly release the lock that this owner holds')
    .addHelpText(
      'after',
      `
The program finds the lock and its token in $CORDWOOD_LOCK, as NAME:TOKEN.

Example:
  cordwood lock nightly-report --wait 0 -- ./report.sh`,
    );
  clusterOptions(namespaceOption(lock)).action(runLock);
}

interface LockOptions extends ClusterOptions {
  readonly wait?: number;
  readonly ttl: number;
  readonly delay?: number;
  readonly permits: number;
  readonly release?: string;
}

async function runLock(
  name: string | undefined,
  words: readonly string[],
  options: LockOptions,
): Promise<void> {
  stayInNamespace(options);
  if (options.release !== undefined && (name === undefined || words.length > 0))
    throw new UsageError('--release takes the name of a lock, and no program');
  if (name !== undefined && words.length > 0) {
    await whileConnected(options, async (client) => {
      process.exitCode = await runProgram(client, name, words, options);
    });
    return;
  }
  if (name === undefined) await runCommand(Locks.locks, {}, options);
  else if (options.release !== undefined)
    await runCommand(Locks.release, { name, owner: options.release }, { ...options, json: false });
  else await withClient(options, (client) => printHolders(client, name, options));
}

/** Runs the program under the lock, and forwards signals to it. Resolves to the exit status. */
async function runProgram(
  client: Client,
  name: string,
  [file = '', ...args]: readonly string[],
  { wait, ttl, delay, permits }: LockOptions,
): Promise<number> {
  /** Aborts with a signal that arrives before the program has been started. */
  const stopping = new AbortController();
  let child: ChildProcess | null = null;
  const onSignal = (signal: NodeJS.Signals): void => {
    // The signal may also have ended npm's shell, which must not count as a second request to stop.
    if (signal !== 'SIGUSR2') leaveNpm();
    // A terminal sends these to all processes in the foreground. On Windows, only the console sends any.
    const hasReachedChild =
      process.platform === 'win32' || ((signal === 'SIGINT' || signal === 'SIGQUIT') && process.stdin.isTTY);
    if (child === null) stopping.abort(signal);
    else if (!hasReachedChild) child.kill(signal);
  };
  const leaveNpm = whenNpmStops(() => onSignal('SIGTERM'));
  for (const signal of SIGNALS) process.on(signal, onSignal);
  let held: HeldLock | undefined;
  try {
    const options = { ttlMs: ttl, waitMs: wait, delayMs: delay, signal: stopping.signal };
    held = await new Lock(client.partCalls, name, permits).acquire(options);
    stopping.signal.throwIfAborted();
    const env = { ...process.env, CORDWOOD_LOCK: `${name}:${held.token}` };
    child = startProgram(file, args, { stdio: 'inherit', env });
    return await endOf(child, file, held.signal);
  } catch (error) {
    if (!stopping.signal.aborted) throw error;
    return exitStatusOf(stopping.signal.reason as NodeJS.Signals);
  } finally {
    await held?.[Symbol.asyncDispose]();
    for (const signal of SIGNALS) process.off(signal, onSignal);
    leaveNpm();
  }
}

/** Resolves to the exit status of a program. If the lock is lost, ends the program and rejects. */
async function endOf(child: ChildProcess, file: string, lost: AbortSignal): Promise<number> {
  let killer: NodeJS.Timeout | undefined;
  const onLost = (): void => {
    signalProgram(child, 'SIGTERM');
    killer = setTimeout(() => signalProgram(child, 'SIGKILL'), GRACE_MS);
  };
  const status = await new Promise<number>((resolve) => {
    child.on('error', (error: NodeJS.ErrnoException) => {
      // A program that may not be sent signals, as under sudo, keeps running and must keep the lock.
      const isRunning = !hasNotStarted(child);
      printError(`cannot ${isRunning ? 'stop' : 'run'} ${JSON.stringify(file)}: ${error.message}`);
      if (!isRunning) resolve(error.code === 'ENOENT' ? NOT_FOUND : NOT_EXECUTABLE);
    });
    child.once('exit', (code, signal) => resolve(code ?? exitStatusOf(signal!)));
    lost.addEventListener('abort', onLost);
    if (lost.aborted) onLost();
  });
  clearTimeout(killer);
  lost.removeEventListener('abort', onLost);
  if (lost.aborted)
    throw new CordwoodError('CONFLICT', `${(lost.reason as Error).message}; the program was terminated`);
  return status;
}

async function printHolders(client: Client, name: string, { json }: LockOptions): Promise<void> {
  const state = await new Lock(client.partCalls, name, 1).state();
  if (json === true) printLine(JSON.stringify(state));
  else for (const { token, owner } of state.holders) printLine(`${token}\t${oneLine(owner)}`);
  if (state.holders.length === 0)
    throw new NegativeAnswer('NOT_FOUND', oneLine(`nobody holds the lock ${JSON.stringify(name)}`));
}
