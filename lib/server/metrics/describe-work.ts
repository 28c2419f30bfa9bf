import type { ScheduleReport } from '../../machine/work-report.ts';
import { isFailing, type QueueHealth } from '../../node/queue-health/troubles.ts';
import type { WorkSurvey } from '../../node/queue-health/work-monitor.ts';
import type { Labels, MetricSink } from '../../operations/metric-sink.ts';

/** Programs that make a queue for each customer must not overwhelm the monitoring system. */
const MAX_QUEUES = 200;
const MAX_SCHEDULES = 200;

type Series = readonly [Labels, number][];

/** Describes each queue and schedule. If there are too many, those in trouble and those in use come first. */
export function describeWork(to: MetricSink, survey: WorkSurvey | undefined): void {
  const { queues = [], partial = false } = survey ?? {};
  if (queues.length === 0) return;
  const shown = queues.slice(0, MAX_QUEUES);
  const each = (valueOf: (queue: QueueHealth) => number | undefined): Series =>
    shown.flatMap((queue) => seriesOf(labelsOf(queue), valueOf(queue)));
  to.gauge(
    'cordwood_queue_jobs',
    'Jobs in each state.',
    shown.flatMap((queue) =>
      Object.entries(queue.jobs).map(([state, count]) => [{ ...labelsOf(queue), state }, count] as const),
    ),
  );
  const gauges: Record<string, [help: string, valueOf: (queue: QueueHealth) => number | undefined]> = {
    oldest_waiting_seconds: ['How long the oldest waiting job has waited.', (q) => q.oldestWaitingMs / 1000],
    workers: ['Workers that are connected; complete only on the leader.', (q) => q.workers],
    paused: ['1: the queue is paused.', (q) => Number(q.paused)],
    unserved: [
      '1: jobs wait, and no worker takes them.',
      (q) => Number(q.troubles.some(({ code }) => code === 'QUEUE_NO_WORKER')),
    ],
  };
  for (const [name, [help, valueOf]] of Object.entries(gauges))
    to.gauge(`cordwood_queue_${name}`, help, each(valueOf));
  for (const [name, total, help] of COUNTERS)
    to.counter(
      `cordwood_queue_${name}_total`,
      help,
      each(({ totals }) => totals[total]),
    );

  const schedules = queues
    .flatMap((queue) => queue.schedules.map((schedule) => ({ queue, schedule })))
    .sort((a, b) => Number(isFailing(b.schedule)) - Number(isFailing(a.schedule)));
  for (const [name, help, valueOf] of OF_SCHEDULES)
    to.gauge(
      `cordwood_schedule_${name}`,
      help,
      schedules
        .slice(0, MAX_SCHEDULES)
        .flatMap(({ queue, schedule }) =>
          seriesOf({ ...labelsOf(queue), schedule: schedule.name }, valueOf(schedule)),
        ),
    );
  to.gauge('cordwood_work_omitted', 'Queues and schedules that have no metrics of their own.', [
    [{ kind: 'queue' }, queues.length - shown.length],
    [{ kind: 'schedule' }, Math.max(0, schedules.length - MAX_SCHEDULES)],
  ]);
  to.gauge('cordwood_work_partial', '1: there are too many queues to check them all.', Number(partial));
}

const COUNTERS = [
  ['pushed', 'pushed', 'Jobs that were added.'],
  ['done', 'done', 'Jobs that were completed.'],
  ['failed_attempts', 'failedTries', 'Attempts that failed.'],
  ['failed', 'failed', 'Jobs that failed permanently.'],
] as const;

const OF_SCHEDULES: readonly [string, string, (schedule: ScheduleReport) => number | undefined][] = [
  ['next_run_timestamp_seconds', 'Unix time of the next run.', ({ nextMs }) => nextMs / 1000],
  [
    'last_run_timestamp_seconds',
    'Unix time at which the last attempt ended.',
    ({ lastEndedMs }) => lastEndedMs && lastEndedMs / 1000,
  ],
  ['failures', 'Attempts that have failed since the last success.', ({ failures }) => failures],
];

function labelsOf({ namespace = 'default', type, name }: QueueHealth): Labels {
  return { namespace, type, queue: name };
}

function seriesOf(labels: Labels, value: number | undefined): Series {
  return value === undefined ? [] : [[labels, value]];
}
