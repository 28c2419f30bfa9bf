import { jsonOf, valueBytes } from '../../lib/operations/encoded-value.ts';
import type { QueueInfo } from '../../lib/client/index.ts';
import { recurrenceOf, ruleOf } from '../../lib/machine/queues/operations.ts';
import type { StoredFailure } from '../../lib/server/queues/queue-calls.ts';
import { QueueOp } from '../../protocol/machines/queues.ts';
import type { ClusterOptions } from '../support/options/cluster-options.ts';
import { NegativeAnswer, oneLine, UsageError } from '../support/options/exit-codes.ts';
import { readValues } from '../support/options/read-values.ts';
import { printLine, time } from '../support/output/print.ts';
import { eachItem } from '../support/cluster/each-item.ts';
import { withQueues } from './with-queues.ts';

export async function list(options: ClusterOptions): Promise<void> {
  await withQueues(options, async (queues, call) => {
    await eachItem<QueueInfo>(
      Infinity,
      async (last, count) => {
        const { elements, more } = await queues.queues('', last?.name ?? null, count, call);
        return { items: elements, more };
      },
      (info) => {
        const { name, waiting, delayed, taken, failed } = info;
        const line = [waiting, delayed, taken, failed, oneLine(name)].join('\t');
        printLine(options.json === true ? JSON.stringify(info) : line);
      },
    );
  });
}

export async function status(queue: string, options: ClusterOptions): Promise<void> {
  await withQueues(options, async (queues, call) => {
    const found = await queues.status(queue, call);
    if (found === undefined) throw noQueue(queue);
    if (options.json === true) {
      printLine(JSON.stringify(found));
      return;
    }
    const { name: _, settings, ...counts } = found;
    for (const [name, value] of Object.entries({ ...counts, ...settings })) printLine(`${name}\t${value}`);
  });
}

export async function set(
  queue: string,
  options: ClusterOptions & {
    readonly lease?: number;
    readonly maxTries?: number;
    readonly backoff?: number;
    readonly maxBackoff?: number;
    readonly maxJobs?: number;
    readonly maxTaken?: number;
  },
): Promise<void> {
  const {
    lease: leaseMs,
    maxTries,
    backoff: backoffMs,
    maxBackoff: maxBackoffMs,
    maxJobs,
    maxTaken,
  } = options;
  const settings = { leaseMs, maxTries, backoffMs, maxBackoffMs, maxJobs, maxTaken };
  if (Object.values(settings).every((value) => value === undefined))
    throw new UsageError('name at least one setting, such as --max-tries 3');
  await withQueues(options, async (queues, call) => {
    await queues.set(queue, settings, call);
    printLine(options.json === true ? JSON.stringify({ name: queue, ...settings }) : 'set');
  });
}

export async function failed(
  queue: string,
  options: ClusterOptions & { readonly limit: number },
): Promise<void> {
  await withQueues(options, async (queues, call) => {
    await eachItem<StoredFailure>(
      options.limit,
      async (last, count) => {
        const { elements, more } = await queues.failed(queue, last?.id, count, call);
        return { items: elements, more };
      },
      ({ value, ...job }) => {
        const text = oneLine(Buffer.from(valueBytes(value)).toString('utf8'));
        printLine(
          options.json === true
            ? `${JSON.stringify(job).slice(0, -1)},"value":${jsonOf(value)}}`
            : [job.id, job.tries, oneLine(job.reason), text].join('\t'),
        );
      },
    );
  });
}

export async function move(
  verb: 'retry' | 'discard',
  queue: string,
  id: number | undefined,
  options: ClusterOptions,
): Promise<void> {
  await withQueues(options, async (queues, call) => {
    const moved = await queues.move(QueueOp[verb], queue, id, call);
    printLine(options.json === true ? JSON.stringify({ jobs: moved }) : moved);
  });
}

export async function drop(queue: string, options: ClusterOptions): Promise<void> {
  await withQueues(options, async (queues, call) => {
    if (!(await queues.drop(queue, call))) throw noQueue(queue);
    printLine(options.json === true ? JSON.stringify({ name: queue, dropped: true }) : 'dropped');
  });
}

export async function schedule(
  queue: string,
  name: string,
  text: string,
  options: ClusterOptions & {
    readonly every?: number;
    readonly cron?: string;
    readonly tz?: string;
    readonly jsonValue?: boolean;
  },
): Promise<void> {
  const { cron, every: everyMs, tz } = options;
  if ((cron === undefined) === (everyMs === undefined))
    throw new UsageError('a schedule needs either --every or --cron');
  const rule = ruleOf({ cron, everyMs, tz });
  const [value] = await readValues([text], options.jsonValue === true);
  await withQueues(options, async (queues, call) => {
    const nextMs = await queues.schedule(queue, name, rule, value!, call);
    printLine(options.json === true ? JSON.stringify({ name, nextMs }) : time(nextMs));
  });
}

export async function unschedule(queue: string, name: string, options: ClusterOptions): Promise<void> {
  await withQueues(options, async (queues, call) => {
    if (!(await queues.unschedule(queue, name, call)))
      throw new NegativeAnswer('NOT_FOUND', oneLine(`there is no schedule ${JSON.stringify(name)}`));
    printLine(options.json === true ? JSON.stringify({ name, deleted: true }) : 'deleted');
  });
}

export async function schedules(queue: string, options: ClusterOptions): Promise<void> {
  await withQueues(options, async (queues, call) => {
    for (const { name, nextMs, rule, value } of await queues.schedules(queue, call)) {
      const when = recurrenceOf(rule);
      const text = oneLine(Buffer.from(valueBytes(value)).toString('utf8'));
      printLine(
        options.json === true
          ? `${JSON.stringify({ name, nextMs, ...when }).slice(0, -1)},"value":${jsonOf(value)}}`
          : [
              time(nextMs),
              typeof rule === 'number' ? `${rule} ms` : oneLine([rule].flat().join(' ')),
              oneLine(name),
              text,
            ].join('\t'),
      );
    }
  });
}

function noQueue(queue: string): NegativeAnswer {
  return new NegativeAnswer('NOT_FOUND', oneLine(`there is no queue ${JSON.stringify(queue)}`));
}
