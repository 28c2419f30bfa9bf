import { Locks } from '../../protocol/machines/locks.ts';
import type { Client } from '../../lib/client/index.ts';
import { runCommand } from '../data/run-command.ts';
import { whileConnected, withClient } from '../cluster/with-client.ts';
import type { ClusterOptions } from '../command-line/cluster-options.ts';
import { NegativeAnswer, oneLine } from '../command-line/exit-codes.ts';
import { printLine } from '../terminal/print.ts';
import { Program } from './program.ts';

export interface LockOptions extends ClusterOptions {
  readonly wait?: number;
  readonly ttl: number;
  readonly delay?: number;
  readonly permits: number;
  readonly release?: string;
}

export async function runLock(
  name: string | undefined,
  words: readonly string[],
  options: LockOptions,
): Promise<void> {
  if (name !== undefined && options.release === undefined && words.length > 0) {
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

/** Returns the exit status. */
async function runProgram(
  client: Client,
  name: string,
  words: readonly string[],
  { wait, ttl, delay, permits }: LockOptions,
): Promise<number> {
  const program = new Program(words);
  try {
    const lock = client.semaphore(name, permits);
    const options = { ttlMs: ttl, waitMs: wait, delayMs: delay, signal: program.stopped };
    const held = await lock.acquire(options).catch((error: unknown) => {
      if (program.stopped.aborted) return null;
      throw error;
    });
    if (held === null) return program.stopStatus;
    try {
      return await program.run({ CORDWOOD_LOCK: `${name}:${held.token}` }, held.signal);
    } finally {
      await held[Symbol.asyncDispose]();
    }
  } finally {
    program.close();
  }
}

async function printHolders(client: Client, name: string, { json }: LockOptions): Promise<void> {
  const state = await client.lock(name).state();
  if (json === true) printLine(JSON.stringify(state));
  else for (const { token, owner } of state.holders) printLine(`${token}\t${oneLine(owner)}`);
  if (state.holders.length === 0)
    throw new NegativeAnswer('NOT_FOUND', oneLine(`nobody holds the lock ${JSON.stringify(name)}`));
}
