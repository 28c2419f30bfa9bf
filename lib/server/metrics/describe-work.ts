import type { QueueHealth, ScheduleReport, WorkSurvey } from '../../../protocol/client/work-list.ts';
import { byNamespace, hasBacklog, isFailing } from '../../work-health/troubles.ts';
import type { AbsentValue, Labels, MetricSink } from '../../operations/metric-sink.ts';

/** Programs that make a queue for each customer must not overwhelm the monitoring system. */
const MAX_PER_NAMESPACE = 200;
/** Namespaces with more than `MIN_PER_NAMESPACE` queues, or schedules, share a total of `MAX_OF_ALL`. */
const [MIN_PER_NAMESPACE, MAX_OF_ALL] = [20, 5000];

const OLDEST_WAITING = 'cordwood_queue_oldest_waiting_seconds';

type Series = readonly [Labels, number][];

/**
 * Describes each queue and schedule. If a namespace has too many, those in trouble and those in use come
 * first. Its other queues still report a backlog, because an autoscaler reads a missing series as zero. They
 * also report their failed jobs: otherwise an alert would miss a new failure, and mistake old failures for
 * new ones when the series returns.
 */
export function describeWork(to: MetricSink, survey: WorkSurvey | undefined): void {
  const { queues = [], partial = false, omitted = [] } = survey ?? {};
  if (queues.length === 0) return;
  const namespaces = byNamespace(queues);
  const shown = firstOfEach(namespaces);
  const isShown = new Set(shown);
  const backlogs = queues.filter((queue) => hasBacklog(queue) && !isShown.has(queue));
  const failures = queues.filter((queue) => queue.totals.failed > 0 && !isShown.has(queue));
  const each = (valueOf: (queue: QueueHealth) => number | undefined, all = shown): Series =>
    all.flatMap((queue) => seriesOf(labelsOf(queue), valueOf(queue)));
  to.gauge('cordwood_queue_jobs', 'Jobs in each state.', jobsByState(shown, backlogs));
  to.gauge(
    OLDEST_WAITING,
    'How long the oldest waiting job has waited.',
    each(({ oldestWaitingMs }) => oldestWaitingMs / 1000, [...shown, ...backlogs]),
  );
  for (const [name, help, valueOf] of OF_QUEUES) to.gauge(`cordwood_queue_${name}`, help, each(valueOf));
  for (const [name, total, help] of COUNTERS)
    to.counter(
      `cordwood_queue_${name}_total`,
      help,
      each(({ totals }) => totals[total], total === 'failed' ? [...shown, ...failures] : shown),
    );

  const allSchedules = namespaces.map((own) =>
    own
      .flatMap((queue) => queue.schedules.map((schedule) => ({ queue, schedule })))
      .sort((a, b) => Number(isFailing(b.schedule)) - Number(isFailing(a.schedule))),
  );
  const schedules = firstOfEach(allSchedules);
  for (const [name, help, valueOf] of OF_SCHEDULES)
    to.gauge(
      `cordwood_schedule_${name}`,
      help,
      schedules.flatMap(({ queue, schedule }) =>
        seriesOf({ ...labelsOf(queue), schedule: schedule.name }, valueOf(schedule)),
      ),
    );
  to.gauge(
    'cordwood_work_omitted',
    'Number of queues and schedules omitted from the per-queue and per-schedule metrics.',
    [
      [
        { kind: 'queue' },
        omitted.reduce((sum, one) => sum + one.queues, queues.length - shown.length - backlogs.length),
      ],
      [{ kind: 'schedule' }, allSchedules.flat().length - schedules.length],
    ],
  );
  to.gauge(
    'cordwood_work_omitted_backlogs',
    'Number of queues that have waiting or running jobs but are omitted from the metrics.',
    namespaces.map((own) => {
      const { namespace } = own[0]!;
      return [
        { namespace: namespace ?? 'default' },
        omitted.find((one) => one.namespace === namespace)?.backlogs ?? 0,
      ];
    }),
  );
  to.gauge('cordwood_work_partial', '1 if some queues are not monitored.', Number(partial));
}

/** Looks up the gauges that `describeWork` omits. A queue that the survey lacks has been dropped only if its namespace `isComplete`. */
export function absentWork(
  survey: WorkSurvey,
  isComplete: (namespace: string | undefined) => boolean,
): AbsentValue {
  const keyOf = ({ namespace, type, queue }: Labels): string => `${namespace}/${type}/${queue}`;
  let queues: Map<string, QueueHealth> | undefined;
  return (metric, labels) => {
    queues ??= new Map(survey.queues.map((queue) => [keyOf(labelsOf(queue)), queue]));
    const { namespace, state, schedule: scheduleName } = labels;
    const queue = queues.get(keyOf(labels));
    if (queue === undefined)
      return isComplete(namespace === 'default' ? undefined : String(namespace)) ? 0 : undefined;
    if (state !== undefined) return queue.jobs[state as keyof QueueHealth['jobs']];
    if (metric === OLDEST_WAITING) return queue.oldestWaitingMs / 1000;
    if (scheduleName === undefined)
      return OF_QUEUES.find(([name]) => metric === `cordwood_queue_${name}`)?.[2](queue);
    const schedule = queue.schedules.find(({ name }) => name === scheduleName);
    if (schedule === undefined) return 0;
    return OF_SCHEDULES.find(([name]) => metric === `cordwood_schedule_${name}`)?.[2](schedule);
  };
}

/** Without `flatMap` and spreads, which would stall the node for a namespace with 20,000 backlogs. */
function jobsByState(shown: readonly QueueHealth[], backlogs: readonly QueueHealth[]): Series {
  const series: [Labels, number][] = [];
  const add = ({ namespace = 'default', type, name }: QueueHealth, state: string, count: number): void =>
    void series.push([{ namespace, type, queue: name, state }, count]);
  for (const queue of shown)
    for (const [state, count] of Object.entries(queue.jobs)) add(queue, state, count);
  for (const queue of backlogs) {
    add(queue, 'waiting', queue.jobs.waiting);
    add(queue, 'taken', queue.jobs.taken);
  }
  return series;
}

function firstOfEach<Item>(lists: readonly (readonly Item[])[]): Item[] {
  const crowded = lists.filter(({ length }) => length > MIN_PER_NAMESPACE).length;
  const most = Math.max(MIN_PER_NAMESPACE, Math.min(MAX_PER_NAMESPACE, Math.floor(MAX_OF_ALL / crowded)));
  return lists.flatMap((list) => list.slice(0, most));
}

const COUNTERS = [
  ['pushed', 'pushed', 'Jobs that were added.'],
  ['done', 'done', 'Jobs that were completed.'],
  ['failed_attempts', 'failedTries', 'Job attempts that failed.'],
  ['failed', 'failed', 'Jobs that failed permanently.'],
] as const;

const OF_QUEUES: readonly [string, string, (queue: QueueHealth) => number | undefined][] = [
  ['workers', 'Number of connected workers. Only the leader reports the full count.', (q) => q.workers],
  ['paused', '1 if the queue is paused.', (q) => Number(q.paused)],
  [
    'unserved',
    '1 if jobs are waiting and no worker is taking them.',
    (q) => Number(q.troubles.some(({ code }) => code === 'QUEUE_NO_WORKER')),
  ],
];

const OF_SCHEDULES: readonly [string, string, (schedule: ScheduleReport) => number | undefined][] = [
  ['next_run_timestamp_seconds', "Unix time of the schedule's next run.", ({ nextMs }) => nextMs / 1000],
  [
    'last_run_timestamp_seconds',
    "Unix time at which the schedule's last job attempt ended.",
    ({ lastEndedMs }) => lastEndedMs && lastEndedMs / 1000,
  ],
  [
    'failures',
    "Number of the schedule's job attempts that have failed since the last success.",
    ({ failures }) => failures,
  ],
];

function labelsOf({ namespace = 'default', type, name }: QueueHealth): Labels {
  return { namespace, type, queue: name };
}

function seriesOf(labels: Labels, value: number | undefined): Series {
  return value === undefined ? [] : [[labels, value]];
}
