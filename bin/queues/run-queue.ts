import { jsonOf, valueBytes } from '../../lib/operations/encoded-value.ts';
import type { StoredJob } from '../../lib/server/queues/queue-calls.ts';
import { QueueOp } from '../../protocol/machines/queues.ts';
import type { ClusterOptions } from '../support/options/cluster-options.ts';
import { NegativeAnswer, oneLine, UsageError } from '../support/options/exit-codes.ts';
import { readValues } from '../support/options/read-values.ts';
import { printLine } from '../support/output/print.ts';
import { withQueues } from './with-queues.ts';

export async function push(
  queue: string,
  texts: readonly string[],
  options: ClusterOptions & {
    readonly jsonValue?: boolean;
    readonly delay?: number;
    readonly unique?: string;
    readonly key?: string;
  },
): Promise<void> {
  if (options.unique !== undefined && texts.length > 1)
    throw new UsageError('--unique is for a single value');
  const values = await readValues(texts, options.jsonValue === true);
  await withQueues(options, async (queues, call) => {
    const { delay, unique } = options;
    const count = values.length;
    const first = await (count === 1
      ? queues.push(queue, values[0]!, delay, unique, call)
      : queues.pushMany(queue, Buffer.concat(values), count, delay, call));
    for (let id = first; id < first + count; id++)
      printLine(options.json === true ? JSON.stringify({ id }) : id);
  });
}

export async function take(
  queue: string,
  options: ClusterOptions & { readonly wait?: number; readonly lease?: number },
): Promise<void> {
  await withQueues(options, async (queues, call) => {
    const { lease, wait } = options;
    const waitMs = wait === undefined ? undefined : Math.round(wait * 1000);
    const job = await queues.take(queue, lease, { ...call, waitMs });
    if (job === undefined)
      throw new NegativeAnswer('EMPTY', oneLine(`no job waits in the queue ${JSON.stringify(queue)}`));
    printLine(options.json === true ? jsonLine(job) : textLine(job), 'job');
  });
}

export async function settle(
  op: 'ack' | 'extend' | 'giveBack' | 'fail',
  queue: string,
  id: number,
  token: number,
  field: number | string | undefined,
  options: ClusterOptions,
): Promise<void> {
  await withQueues(options, async (queues, call) => {
    const nextMs = await queues.settle(QueueOp[op], queue, id, token, field, call);
    if (options.json === true) printLine(JSON.stringify({ id, ...(nextMs === null ? {} : { nextMs }) }));
    else if (op === 'extend') printLine(`yours for ${nextMs} ms`);
    else if (op === 'fail') printLine(nextMs === null ? 'failed for good' : `again in ${nextMs} ms`);
    else printLine(op === 'ack' ? 'done' : 'given back');
  });
}

export function jsonLine({ value, ...job }: StoredJob): string {
  return `${JSON.stringify(job).slice(0, -1)},"value":${jsonOf(value)}}`;
}

export function textLine({ id, token, tries, value }: StoredJob): string {
  return `${id}\t${token}\t${tries}\t${oneLine(Buffer.from(valueBytes(value)).toString('utf8'))}`;
}
