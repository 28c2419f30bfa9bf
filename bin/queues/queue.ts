import type { Command } from 'commander';
import { MAX_DELAY_MS, MAX_LEASE_MS } from '../../protocol/machines/queues.ts';
import { clusterOptions, type ClusterOptions, idempotencyKey } from '../support/options/cluster-options.ts';
import { integer, time, toStderr } from '../support/options/numbers.ts';
import { registerKeeping } from './keep-queue.ts';

const load = (): Promise<typeof import('./run-queue.ts')> => import('./run-queue.ts');
const number = (text: string): number => integer('the number', 1, Number.MAX_SAFE_INTEGER)(text);

export function register(program: Command): void {
  const queue = program
    .command('queue')
    .summary('push jobs to queues, take them and work on them')
    .description(
      'Queues of jobs. A worker takes a job for a limited time, its lease, and acknowledges it when it is done. ' +
        'Otherwise the job comes again.',
    );
  const push = queue
    .command('push')
    .summary('add jobs')
    .description('Adds jobs at the end, all or none, and prints their numbers.')
    .argument('<queue>', 'name of the queue; created if it does not exist')
    .argument('<value...>', 'text, or - to read stdin')
    .option('--json-value', 'parse the values as JSON: numbers, lists, objects, …')
    .option(
      '--delay <ms>',
      'the jobs can be taken after this time',
      time('--delay', { min: 0, max: MAX_DELAY_MS }),
    )
    .option('--unique <text>', 'add nothing while a job with this key is waiting, delayed or taken')
    .option(
      '--key <text>',
      'idempotency key: a command repeated with the same key runs only once',
      idempotencyKey,
    );
  clusterOptions(push).action(async (name: string, values: string[], options: ClusterOptions) =>
    (await load()).push(name, values, options),
  );
  const take = queue
    .command('take')
    .summary('take the first job')
    .description(
      'Takes the first job, and prints its number, token, tries and value. Exit status 1 if there is none.',
    )
    .argument('<queue>', 'name of the queue')
    .option(
      '--wait <seconds>',
      'how long to wait for a job',
      time('--wait', { min: 0.001, max: 86_400, unit: 's' }),
    )
    .option(
      '--lease <ms>',
      'the job is yours for this time',
      time('--lease', { min: 1, max: MAX_LEASE_MS, warn: toStderr }),
    );
  clusterOptions(take).action(async (name: string, options: ClusterOptions) =>
    (await load()).take(name, options),
  );
  const settle = (verb: string, summary: string, description: string): Command =>
    queue
      .command(verb)
      .summary(summary)
      .description(description)
      .argument('<queue>', 'name of the queue')
      .argument('<id>', 'number of the job', number)
      .argument('<token>', 'the token that take printed', number);
  const ack = settle('ack', 'say that a job is done', 'Says that a job is done: it does not come again.');
  clusterOptions(ack).action(async (name: string, id: number, token: number, options: ClusterOptions) =>
    (await load()).settle('ack', name, id, token, undefined, options),
  );
  const extend = settle('extend', 'keep a job for longer', 'Keeps a job for longer.').option(
    '--lease <ms>',
    'for this time from now; default: as long as before',
    time('--lease', { min: 1, max: MAX_LEASE_MS, warn: toStderr }),
  );
  clusterOptions(extend).action(
    async (name: string, id: number, token: number, options: ClusterOptions & { lease?: number }) =>
      (await load()).settle('extend', name, id, token, options.lease, options),
  );
  const back = settle('back', 'give a job back untried', 'Gives a job back untried.').option(
    '--delay <ms>',
    'it can be taken after this time',
    time('--delay', { min: 0, max: MAX_DELAY_MS }),
  );
  clusterOptions(back).action(
    async (name: string, id: number, token: number, options: ClusterOptions & { delay?: number }) =>
      (await load()).settle('giveBack', name, id, token, options.delay, options),
  );
  const fail = settle(
    'fail',
    'say that a job has failed',
    'Says that a job has failed: it comes again later, or goes to the failed ones.',
  ).option('--reason <text>', 'why');
  clusterOptions(fail).action(
    async (name: string, id: number, token: number, options: ClusterOptions & { reason?: string }) =>
      (await load()).settle('fail', name, id, token, options.reason, options),
  );
  const work = queue
    .command('work')
    .usage('[options] <queue> -- <program> [args...]')
    .summary('run a program for each job')
    .description(
      'Runs a program for each job until it is stopped. The value is its stdin; CORDWOOD_JOB_ID, CORDWOOD_JOB_TOKEN and ' +
        'CORDWOOD_JOB_TRIES are in its environment. If it exits with 0, the job is done; otherwise it has failed, and the ' +
        'last line on stderr says why.',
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
  registerKeeping(queue);
}
