import { CordwoodError } from '../../../protocol/errors.ts';
import type { Result } from '../../../protocol/operations/operation.ts';
import type { Client } from '../../client/client.ts';
import type { QueueHealth } from '../../../protocol/client/work-list.ts';
import type { OperationRequest } from '../../operations/operation-request.ts';
import { eachPage, type RunOptions } from '../../operations/run-operation.ts';

/** The error codes of nodes that have no survey, and for users who may see only some names. */
const NO_SURVEY = new Set(['UNSUPPORTED', 'BAD_OPTION', 'UNAUTHORIZED']);

/** `cordwood queue list` adds workers and troubles to the details, and then the queues that other data types keep. */
export async function* listAllQueues(
  client: Client,
  request: OperationRequest,
  call: RunOptions,
): AsyncGenerator<Result> {
  const given = request.fields as { prefix?: string; after?: string; limit?: number; details?: boolean };
  const { prefix = '', after = '', limit = Infinity, details = false } = given;
  const surveyed = await survey(client, prefix, call);
  const own = new Map(surveyed.filter(({ type }) => type === 'queues').map((queue) => [queue.name, queue]));
  let others = surveyed
    .filter(({ type, name }) => type !== 'queues' && name.startsWith(prefix) && byBytes(name, after) > 0)
    .map((queue) => rowOf(queue, details));
  let left = limit;
  for await (const page of eachPage(client, request, call)) {
    const rows = (page!['queues'] as Result[]).map((row) => {
      const queue = details ? own.get(nameOf(row)) : undefined;
      return queue === undefined ? row : { ...row, ...healthOf(queue) };
    });
    // Merged by name, so that --after continues a list.
    const isDue = (row: Result): boolean =>
      page!['next'] === null || byBytes(nameOf(row), nameOf(rows.at(-1)!)) <= 0;
    const queues = [...rows, ...others.filter(isDue)].sort((a, b) => byBytes(nameOf(a), nameOf(b)));
    others = others.filter((row) => !isDue(row));
    yield { ...page, queues: queues.slice(0, left) };
    if ((left -= queues.length) <= 0) return;
  }
}

async function survey(client: Client, search: string, { timeoutMs }: RunOptions): Promise<QueueHealth[]> {
  const queues: QueueHealth[] = [];
  try {
    for (let after: string | null = ''; after !== null;) {
      const page = await client.admin.work({ search, after, limit: 500 }, { timeoutMs });
      queues.push(...page.queues.filter(({ namespace }) => namespace === undefined));
      after = page.next;
    }
  } catch (error) {
    if (!CordwoodError.is(error) || !NO_SURVEY.has(error.code)) throw error;
    if (error.code === 'UNAUTHORIZED')
      process.stderr.write(
        `warning: the list omits workers, queue problems and BullMQ queues: ${error.message}\n`,
      );
  }
  return queues;
}

function rowOf(queue: QueueHealth, details: boolean): Result {
  const { name, type, jobs, paused, oldestWaitingMs, totals } = queue;
  if (!details) return { name, ...jobs, type };
  const schedules = queue.schedules.map((schedule) => ({ ...schedule }));
  return { name, ...jobs, type, paused, oldestWaitingMs, totals, schedules, ...healthOf(queue) };
}

function healthOf({ workers, troubles }: QueueHealth): Result {
  return { workers, trouble: troubles.map(({ code }) => code).join(',') || undefined };
}

function nameOf(row: Result): string {
  return row['name'] as string;
}

function byBytes(a: string, b: string): number {
  return Buffer.compare(Buffer.from(a), Buffer.from(b));
}
