import type { Command } from 'commander';
import { CordwoodError } from '../../../protocol/errors.ts';
import { Client } from '../../client/client.ts';
import {
  type ConnectionOptions,
  connectionOptions,
  namespaceOption,
} from '../../command-line/cluster-options.ts';
import { connectOptions } from '../../command-line/connect-options.ts';
import { printError, printLine } from '../../command-line/print.ts';
import { copyFromRedis, describeCopy } from './copy-from-redis.ts';
import { variable } from '../../command-line/variables.ts';
import { givenOf } from '../../util/check-options.ts';
import { withoutSecrets } from '../../util/secrets.ts';

/** Adds `cordwood bullmq copy`. */
export function register(program: Command): void {
  const copy = program
    .command('bullmq')
    .summary('migrate BullMQ queues from Redis')
    .command('copy')
    .summary('copy queues from Redis, preserving job IDs')
    .description(
      'Pauses the queues in Redis, waits for their active jobs, and copies jobs, logs, flows, schedulers and ' +
        'limits. Jobs keep their IDs. A second run copies only what was added since the first. The command ' +
        'fails if any job cannot be copied. It requires the packages bullmq and ioredis.',
    )
    .argument('<queues...>', 'queue names; include all queues that are connected by flows')
    .requiredOption(
      '--redis <redis-url>',
      'URL of the source Redis server, such as redis://host:6379/0; its password is read from $REDISCLI_AUTH',
    )
    .option('--prefix <prefix>', 'BullMQ key prefix of the queues', 'bull')
    .option('--ids-only', 'do not copy or pause anything; only make new job IDs start above those in Redis');
  connectionOptions(namespaceOption(copy)).action(runCopy);
}

interface CopyCommandOptions extends ConnectionOptions {
  readonly redis: string;
  readonly prefix: string;
  readonly idsOnly?: true;
}

/** Like a client of the cluster, the command does not wait for a Redis that cannot be reached. */
const ONE_TRY = { retryStrategy: () => null, maxRetriesPerRequest: 0 };

async function runCopy(names: string[], options: CopyCommandOptions): Promise<void> {
  const { redis: url, prefix, idsOnly } = options;
  // eslint-disable-next-line cordwood/layers -- an optional peer, loaded only when this command runs
  const { Queue } = await import('bullmq').catch((cause: unknown) => {
    throw new CordwoodError('UNSUPPORTED', 'this command needs two packages: npm install bullmq ioredis', {
      cause,
    });
  });
  const client = await Client.connect(connectOptions(options));
  // A password in the URL shows in the list of processes. This is the variable of redis-cli.
  const connection = { url, ...givenOf({ password: variable('REDISCLI_AUTH') }), ...ONE_TRY };
  const queues = names.map((name) =>
    new Queue(name, { connection, prefix, skipMetasUpdate: true }).on('error', (error) =>
      printError(`Redis: ${withoutSecrets(error.message)}`),
    ),
  );
  try {
    const onWait = (queue: string, ids: readonly string[]): void =>
      printError(`${queue}: waiting for the active jobs ${ids.slice(0, 10).join(', ')}`);
    const reports = await copyFromRedis(queues, client, { idsOnly, onWait });
    for (const line of reports.flatMap(describeCopy)) printLine(line);
    if (reports.some(({ leftBehind, relatedQueues }) => leftBehind.length + relatedQueues.length > 0))
      process.exitCode = 1;
  } finally {
    await Promise.allSettled(queues.map((queue) => queue.close()));
    await client.close();
  }
}
