import { DEFAULT_NAMESPACE } from '../../../protocol/namespaces.ts';
import { nestedIn } from '../../machine/nested.ts';
import type { StateMachine } from '../../machine/state-machine.ts';
import type { NodeMetrics } from '../../node/8-api/status/status.ts';
import type { MetricSink, Values } from '../../operations/metric-sink.ts';

export function describeNamespaces(to: MetricSink, _: NodeMetrics, machine: StateMachine | undefined): void {
  const usage = nestedIn(machine)?.usage();
  if (usage === undefined) return;
  const each = (figure: 'bytes' | 'commands' | 'queries'): Exclude<Values, number> =>
    usage.map((one) => [{ namespace: one.name }, one[figure]]);
  to.gauge('cordwood_namespace_bytes', "Size of the namespace's data, as counted towards its quota.", [
    [{ namespace: DEFAULT_NAMESPACE }, machine!.storedBytes ?? 0],
    ...each('bytes'),
  ]);
  to.counter(
    'cordwood_namespace_commands_total',
    'Commands since the namespace was created.',
    each('commands'),
  );
  to.counter('cordwood_namespace_queries_total', 'Queries that this node has answered.', each('queries'));
}
