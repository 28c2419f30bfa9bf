import type { QueueHealth, QueueReport, ScheduleReport, Trouble } from '../../protocol/client/work-list.ts';
import { type Finding, info, warning } from '../util/finding.ts';
import { counted } from '../util/text.ts';

/** Workers that are restarted, or that follow a new leader, are back within this time. */
const NO_WORKER_MS = 10_000;
const OLD_BACKLOG_MS = 300_000;
/** Fewer failures in a row are what retries are for. */
const FAILURES_IN_A_ROW = 3;
/** For how long failed jobs count as trouble where nobody is expected to remove them. */
const RECENT_FAILURE_MS = 86_400_000;
const MAX_FINDINGS_PER_CODE = 3;

/** What can be wrong with a queue, the worst first. */
export const TROUBLES: readonly Trouble['code'][] = [
  'QUEUE_NO_WORKER',
  'SCHEDULE_FAILING',
  'QUEUE_BACKLOG',
  'QUEUE_JOBS_RETURNING',
  'QUEUE_FAILED_JOBS',
  'QUEUE_PAUSED',
];

export function troublesOf(queue: QueueReport, nowMs: number): Trouble[] {
  const { jobs, paused, oldestWaitingMs, lastFailedMs = nowMs } = queue;
  const troubles: Trouble[] = [];
  const backlog = (): string =>
    `${counted(jobs.waiting, 'job')} waiting, the oldest for ${duration(oldestWaitingMs)}`;
  const isUnserved = hasNoWorker(queue, nowMs);
  if (isUnserved) troubles.push({ code: 'QUEUE_NO_WORKER', text: `has no worker: ${backlog()}` });
  const [failing, ...others] = queue.schedules.filter(isFailing);
  if (failing !== undefined) {
    const more = others.length === 0 ? '' : `, and ${counted(others.length, 'other')}`;
    const text = `has a schedule, ${JSON.stringify(failing.name)}, that has failed ${failing.failures} times in a row${more}`;
    troubles.push({ code: 'SCHEDULE_FAILING', text });
  }
  if (!isUnserved && !paused && oldestWaitingMs >= OLD_BACKLOG_MS)
    troubles.push({ code: 'QUEUE_BACKLOG', text: `is falling behind: ${backlog()}` });
  if (queue.returning !== undefined) {
    const { jobs: count, firstId } = queue.returning;
    const text = `keeps starting ${counted(count, 'job')} that cannot finish, such as job ${firstId}`;
    troubles.push({ code: 'QUEUE_JOBS_RETURNING', text });
  }
  if (jobs.failed > 0 && nowMs - lastFailedMs < RECENT_FAILURE_MS)
    troubles.push({ code: 'QUEUE_FAILED_JOBS', text: `has ${counted(jobs.failed, 'failed job')}` });
  if (paused && jobs.waiting > 0) troubles.push({ code: 'QUEUE_PAUSED', text: `is paused: ${backlog()}` });
  return troubles;
}

export function isFailing({ failures }: ScheduleReport): boolean {
  return failures >= FAILURES_IN_A_ROW;
}

/** Goes by what is done, not by who is connected: a worker that polls over HTTP is never connected. */
function hasNoWorker(queue: QueueReport, nowMs: number): boolean {
  const { jobs, paused, limited, oldestWaitingMs, lastTakenMs = 0 } = queue;
  const idleMs = Math.min(oldestWaitingMs, nowMs - lastTakenMs);
  return !paused && !limited && jobs.taken === 0 && idleMs >= NO_WORKER_MS;
}

/**
 * Names the first queues with each trouble in each namespace, and counts the others. These are no `problem`s, because scripts that restart
 * nodes wait until there is none, and no restart helps a queue.
 */
export function findingsOf(queues: readonly QueueHealth[]): Finding[] {
  const troubled = queues.filter(({ troubles }) => troubles.length > 0);
  return TROUBLES.flatMap((code) => {
    const namespaces = byNamespace(
      troubled.filter(({ troubles }) => troubles.some((one) => one.code === code)),
    );
    const most = namespaces.length > MAX_FINDINGS_PER_CODE ? 1 : MAX_FINDINGS_PER_CODE;
    return namespaces.flatMap((all) =>
      all.slice(0, most).map((queue, i) => findingOf(queue, code, i === most - 1 ? all.length - most : 0)),
    );
  });
}

function findingOf(
  { type, namespace, name, troubles }: QueueHealth,
  code: Trouble['code'],
  others: number,
): Finding {
  const where = namespace === undefined ? '' : ` in the namespace ${namespace}`;
  const rest = others > 0 ? ` (and ${counted(others, 'more queue')} like it)` : '';
  const { text } = troubles.find((one) => one.code === code)!;
  const data = { type, queue: name, ...(namespace === undefined ? {} : { namespace }) };
  const message = `the queue ${JSON.stringify(name)}${where} ${text}${rest}`;
  return (code === 'QUEUE_PAUSED' ? info : warning)('work', code, message, { data });
}

/** Returns the queues of each namespace, in their order. */
export function byNamespace(queues: readonly QueueHealth[]): QueueHealth[][] {
  const lists = new Map<string | undefined, QueueHealth[]>();
  for (const queue of queues) {
    if (!lists.has(queue.namespace)) lists.set(queue.namespace, []);
    lists.get(queue.namespace)!.push(queue);
  }
  return [...lists.values()];
}

function duration(ms: number): string {
  const [unit, size] = ms < 120_000 ? ['s', 1000] : ms < 7_200_000 ? ['min', 60_000] : ['h', 3_600_000];
  return `${Math.floor(ms / size)} ${unit}`;
}

/** Whether an autoscaler would want workers for it. */
export function hasBacklog({ jobs }: Pick<QueueReport, 'jobs'>): boolean {
  return jobs.waiting + jobs.taken > 0;
}

/** Queues without trouble keep their order, so that lists and metrics do not change with every job. */
export function byUrgency(a: QueueHealth, b: QueueHealth): number {
  const order = rankOf(a) - rankOf(b);
  if (order !== 0 || a.troubles.length === 0) return order;
  return b.jobs.waiting + b.jobs.failed - a.jobs.waiting - a.jobs.failed;
}

function rankOf({ troubles: [worst], jobs, workers = 0, schedules }: QueueHealth): number {
  if (worst !== undefined) return TROUBLES.indexOf(worst.code);
  const isInUse = jobs.waiting + jobs.delayed + jobs.taken + workers + schedules.length > 0;
  return TROUBLES.length + (isInUse ? 0 : 1);
}
