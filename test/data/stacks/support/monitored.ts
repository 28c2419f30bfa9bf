import { describeStacks } from '../../../../lib/data/stacks/monitoring/describe-stacks.ts';
import type { StackMonitor } from '../../../../lib/data/stacks/monitoring/stack-monitor.ts';
import type { RaftNode } from '../../../../lib/node/node.ts';
import type { MetricSink } from '../../../../lib/operations/metric-sink.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

export const WORKER_ID = 'w-0123456789abcdef01234567';

export function hang(): Promise<never> {
  return new Promise(() => undefined);
}

/** Returns the series of stacks as `labels: value`, such as `default logs waiting`, `default logs workers` and `default omitted`. */
export function seriesOf(monitor: StackMonitor): Record<string, number> {
  const series: Record<string, number> = {};
  const gauge: MetricSink['gauge'] = (name, _help, values) => {
    const suffix = name.endsWith('_values') ? [] : [name.split('_').at(-1)];
    for (const [labels, value] of typeof values === 'number' ? [] : values)
      series[[...Object.values(labels), ...suffix].join(' ')] = value;
  };
  describeStacks({ gauge } as MetricSink, monitor);
  return series;
}

/** The series of one stack. `key` is its namespace and its name. */
export function figures(
  key: string,
  waiting: number,
  taken = 0,
  failed = 0,
  workers = 0,
): Record<string, number> {
  return Object.fromEntries(
    Object.entries({ waiting, taken, failed, workers }).map(([name, value]) => [`${key} ${name}`, value]),
  );
}

export function monitorOf(node: RaftNode): StackMonitor {
  return node[INTERNALS].service('stacks') as StackMonitor;
}

export function stackTroubles(node: Pick<RaftNode, 'explain'>): string[] {
  return node
    .explain()
    .findings.filter(({ code }) => code.startsWith('STACK_'))
    .map(({ code, data }) =>
      [code, data!['namespace'] ?? 'default', data!['stack'], data!['count']].join(' '),
    );
}
