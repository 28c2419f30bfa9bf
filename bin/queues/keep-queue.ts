import type { Command } from 'commander';
import { MAX_DELAY_MS, MAX_LEASE_MS } from '../../protocol/machines/queues.ts';
import { clusterOptions, type ClusterOptions } from '../support/options/cluster-options.ts';
import { integer, time, toStderr } from '../support/options/numbers.ts';

const load = (): Promise<typeof import('./run-keeping.ts')> => import('./run-keeping.ts');
const number = (text: string): number => integer('the number', 1, Number.MAX_SAFE_INTEGER)(text);

/** Adds the commands for operators of queues. */
export function registerKeeping(queue: Command): void {
  const named = (verb: string, summary: string, description: string): Command =>
    queue.command(verb).summary(summary).description(description).argument('<queue>', 'name of the queue');
  const list = queue
    .command('list')
    .summary('list the queues')
    .description('Prints one line for each queue: waiting, delayed, taken and failed jobs, and its name.');
  clusterOptions(list).action(async (options: ClusterOptions) => (await load()).list(options));
  const status = named(
    'status',
    'count the jobs, and print the settings',
    'Prints how many jobs are in which state, and the settings.',
  );
  clusterOptions(status).action(async (name: string, options: ClusterOptions) =>
    (await load()).status(name, options),
  );
  const set = named('set', 'change the settings', 'Changes settings. What is left out stays as it is.')
    .option(
      '--lease <ms>',
      'how long workers have a job',
      time('--lease', { min: 1, max: MAX_LEASE_MS, warn: toStderr }),
    )
    .option('--max-tries <n>', 'how often a job is tried', integer('--max-tries', 1, 32_767))
    .option(
      '--backoff <ms>',
      'pause after the first failure; it doubles',
      time('--backoff', { min: 0, max: MAX_LEASE_MS }),
    )
    .option('--max-backoff <ms>', 'the longest pause', time('--max-backoff', { min: 0, max: MAX_LEASE_MS }))
    .option(
      '--max-jobs <n>',
      'the most jobs that it keeps; 0: any number',
      integer('--max-jobs', 0, 0xffffffff),
    )
    .option(
      '--max-taken <n>',
      'the most jobs that workers have at a time; 0: any number',
      integer('--max-taken', 0, 0xffff),
    );
  clusterOptions(set).action(async (name: string, options: ClusterOptions) =>
    (await load()).set(name, options),
  );
  const failed = named(
    'failed',
    'list the jobs that failed for good',
    'Prints one line for each job that failed for good: number, tries, reason, value.',
  ).option('--limit <n>', 'list at most this many', integer('--limit', 1, 1_000_000), 1_000);
  clusterOptions(failed).action(async (name: string, options: ClusterOptions & { limit: number }) =>
    (await load()).failed(name, options),
  );
  for (const [verb, summary, description] of [
    ['retry', 'retry failed jobs', 'Retries a failed job, or all of them. Prints how many.'],
    [
      'discard',
      'remove jobs',
      'Removes a job that failed, waits or is delayed; without a number, all that failed.',
    ],
  ] as const) {
    const move = named(verb, summary, description).argument('[id]', 'number of the job', number);
    clusterOptions(move).action(async (name: string, id: number | undefined, options: ClusterOptions) =>
      (await load()).move(verb, name, id, options),
    );
  }
  const drop = named(
    'drop',
    'remove a queue with all its jobs',
    'Removes a queue with all its jobs, schedules and settings.',
  );
  clusterOptions(drop).action(async (name: string, options: ClusterOptions) =>
    (await load()).drop(name, options),
  );
  const schedule = named(
    'schedule',
    'add a recurring job',
    'Adds a recurring job. Prints when the next one comes.',
  )
    .argument('<name>', 'name of the schedule')
    .argument('<value>', 'text, or - to read stdin')
    .option(
      '--every <ms>',
      'interval between two jobs',
      time('--every', { min: 1, max: MAX_DELAY_MS, warn: toStderr }),
    )
    .option('--cron <expression>', "minute, hour, day, month, day of the week, as '0 6 * * mon'")
    .option('--tz <zone>', 'time zone of --cron, such as Europe/Berlin (default: UTC)')
    .option('--json-value', 'parse the value as JSON: a number, a list, an object, …');
  clusterOptions(schedule).action(
    async (name: string, schedule: string, value: string, options: ClusterOptions) =>
      (await load()).schedule(name, schedule, value, options),
  );
  const unschedule = named('unschedule', 'end a schedule', 'Ends a schedule.').argument(
    '<name>',
    'name of the schedule',
  );
  clusterOptions(unschedule).action(async (name: string, schedule: string, options: ClusterOptions) =>
    (await load()).unschedule(name, schedule, options),
  );
  const schedules = named(
    'schedules',
    'list the schedules',
    'Prints one line for each schedule: next time, rule, name, value.',
  );
  clusterOptions(schedules).action(async (name: string, options: ClusterOptions) =>
    (await load()).schedules(name, options),
  );
}
