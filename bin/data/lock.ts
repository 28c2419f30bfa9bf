import type { Command } from 'commander';
import {
  DEFAULT_LEASE_MS,
  MAX_LEASE_MS,
  MAX_LOCK_DELAY_MS,
  MAX_PERMITS,
} from '../../protocol/machines/locks.ts';
import { clusterOptions } from '../command-line/cluster-options.ts';
import { integer, time, toStderr } from '../command-line/numbers.ts';
import type { LockOptions } from './run-lock.ts';

const LONGEST_WAIT_MS = 0x7fffffff;

export function register(program: Command): void {
  const lock = program
    .command('lock')
    .summary('run a program while holding a lock')
    .description(
      'Runs a program while holding a lock, and exits with its status. Waits for the lock if another client holds it. ' +
        'If the lock is lost, the program gets SIGTERM, and SIGKILL five seconds later.\n\n' +
        'Without a program: prints who holds the lock (token, tab, owner), with exit status 1 if nobody does. Without a ' +
        'name: prints all locks (holders, tab, clients that wait, tab, name).',
    )
    .argument('[name]', 'name of the lock')
    .argument('[program...]', 'the program and its arguments, after --')
    .option(
      '--wait <ms>',
      'how long to wait, such as 30s; exit status 1 after that',
      time('--wait', { min: 0, max: LONGEST_WAIT_MS, warn: toStderr }),
    )
    .option(
      '--ttl <ms>',
      'after this time without contact, another client gets the lock',
      time('--ttl', { min: 100, max: MAX_LEASE_MS, warn: toStderr }),
      DEFAULT_LEASE_MS,
    )
    .option(
      '--delay <ms>',
      'how long nobody gets the lock after this process has vanished',
      time('--delay', { min: 0, max: MAX_LOCK_DELAY_MS }),
    )
    .option('--permits <n>', 'how many may run at a time', integer('--permits', 1, MAX_PERMITS), 1)
    .option('--release <owner>', 'take the lock away from this owner')
    .addHelpText(
      'after',
      `
The program finds the lock and its token in $CORDWOOD_LOCK, as NAME:TOKEN.

Example:
  cordwood lock nightly-report --wait 0 -- ./report.sh`,
    );
  clusterOptions(lock).action(
    async (name: string | undefined, words: readonly string[], options: LockOptions) => {
      const { runLock } = await import('./run-lock.ts');
      await runLock(name, words, options);
    },
  );
}
