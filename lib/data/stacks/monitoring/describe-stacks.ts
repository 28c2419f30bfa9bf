import { DEFAULT_NAMESPACE } from '../../../../protocol/namespaces.ts';
import type { Labels, MetricSink } from '../../../operations/metric-sink.ts';
import { type NamespaceStacks, withinTotalLimit } from './survey-stacks.ts';

const STATES = ['waiting', 'taken', 'failed'] as const;

export function describeStacks(to: MetricSink, all: readonly NamespaceStacks[]): void {
  if (all.length === 0) return;
  const surveys = withinTotalLimit(all);
  const values: [Labels, number][] = [];
  const workers: [Labels, number][] = [];
  for (const { namespace = DEFAULT_NAMESPACE, described } of surveys)
    for (const figures of described) {
      const stack = figures.name;
      for (const state of STATES) values.push([{ namespace, stack, state }, figures[state]]);
      if (figures.workers !== null) workers.push([{ namespace, stack }, figures.workers]);
    }
  if (values.length > 0) {
    to.gauge('cordwood_stack_values', 'Values of the stack in each state.', values);
    to.gauge('cordwood_stack_workers', 'Workers of the stack that hold their lock.', workers);
  }
  to.gauge(
    'cordwood_stacks_omitted',
    'Number of stacks omitted from the per-stack metrics.',
    surveys.map(({ namespace = DEFAULT_NAMESPACE, omitted }) => [{ namespace }, omitted]),
  );
}
