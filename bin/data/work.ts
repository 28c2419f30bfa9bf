import type { Command } from 'commander';
import { MAX_LEASE_MS, QUEUE_SETTINGS } from '../../protocol/machines/queues.ts';
import { wordOf } from '../../lib/operations/words.ts';
import { clusterOptions, type ClusterOptions } from '../command-line/cluster-options.ts';
import { UsageError } from '../command-line/exit-codes.ts';
import { integer, time, toStderr } from '../command-line/numbers.ts';

/** Adds `work` to the commands that derive from the table of the queues. */
export function register(queue: Command): void {
  // Over HTTP, a request without settings creates the queue. Here it is a mistake.
  const flags = QUEUE_SETTINGS.map((setting) => `--${wordOf(setting)}`);
  queue.commands
    .find((command) => command.name() === 'set')!
    .hook('preAction', (set) => {
      const settings = set.options.filter(({ long }) => flags.includes(long!));
      if (settings.every((option) => set.getOptionValue(option.attributeName()) === undefined))
        throw new UsageError('name at least one setting, such as --max-tries 3');
    });
  const work = queue
    .command('work')
    .usage('[options] <queue> -- <program> [args...]')
    .summary('run a program for each job')
    .description(
      'Runs a program for each job until it is stopped. The value is its stdin; CORDWOOD_JOB_ID, CORDWOOD_JOB_TOKEN, ' +
        'CORDWOOD_JOB_TRIES and CORDWOOD_JOB_GROUP are in its environment. If it exits with 0, the job is done; otherwise it has failed, and the ' +
        'last line on stderr says why. If a result is asked for, it is what the program prints.',
    )
    .argument('<queue>', 'name of the queue')
    .argument('<program>', 'the program to run')
    .argument('[args...]', 'its arguments')
    .option('--concurrency <n>', 'how many jobs at a time', integer('--concurrency', 1, 10_000), 1)
    .option(
      '--lease <ms>',
      'how long a job stays here if this process dies',
      time('--lease', { min: 1, max: MAX_LEASE_MS, warn: toStderr }),
    )
    .option('--until-empty', 'end when no job waits, is delayed or taken');
  clusterOptions(work).action(
    async (
      name: string,
      command: string,
      args: string[],
      options: ClusterOptions & { concurrency: number },
    ) => (await import('./run-work.ts')).work(name, command, args, options),
  );
}
