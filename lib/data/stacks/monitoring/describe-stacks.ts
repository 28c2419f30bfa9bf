import { DEFAULT_NAMESPACE } from '../../../../protocol/namespaces.ts';
import type { Labels, MetricSink } from '../../../operations/metric-sink.ts';
import { hasFailures, isWorked, type StackFigures } from './choose-stacks.ts';
import type { Figure, StackMonitor } from './stack-monitor.ts';

const STATES = ['waiting', 'taken', 'failed'] as const;
/** Hexadecimal, such as a UUID. It needs a digit and a letter, so that no word, number or date is taken for one. */
const RANDOM_ID = /^(?=.*\d)(?=.*[a-f])[\da-f-]{6,}$/i;

export function describeStacks(to: MetricSink, monitor: StackMonitor | undefined): void {
  if (monitor === undefined) return;
  const surveys = monitor.survey();
  to.memory?.lookUpAbsent('stack', (_name, { namespace, stack, state = 'workers' }) =>
    monitor.figureOf(
      namespace === DEFAULT_NAMESPACE ? undefined : String(namespace),
      String(stack),
      state as Figure,
    ),
  );
  if (surveys.length === 0) return;
  const values: [Labels, number][] = [];
  const workers: [Labels, number][] = [];
  const omissions: [Labels, number][] = [];
  for (const { namespace = DEFAULT_NAMESPACE, described, omitted } of surveys) {
    // A receiver that never forgets a name would collect one for each value that a consumer has processed.
    const sent = to.memory === undefined ? described : described.filter((one) => !isForOneValue(one));
    for (const figures of sent) {
      const stack = figures.name;
      for (const state of STATES) values.push([{ namespace, stack, state }, figures[state]]);
      if (figures.workers !== null) workers.push([{ namespace, stack }, figures.workers]);
    }
    omissions.push([{ namespace }, omitted + described.length - sent.length]);
  }
  if (values.length > 0) {
    to.gauge('cordwood_stack_values', 'Values of the stack in each state.', values);
    to.gauge('cordwood_stack_workers', 'Workers of the stack that hold their lock.', workers);
  }
  to.gauge('cordwood_stacks_omitted', 'Number of stacks omitted from the per-stack metrics.', omissions);
}

/** Whether it looks like `NAME/CONSUMER/ID`, on which the manual's Redis and HTTP consumers keep a value in progress. */
function isForOneValue(stack: StackFigures): boolean {
  if (stack.waiting > 1 || isWorked(stack) || hasFailures(stack)) return false;
  const parts = stack.name.split(/[/.:]/);
  return parts.length >= 3 && RANDOM_ID.test(parts.at(-1)!);
}
