import type { NodeMetrics } from '../../node/8-api/status/status.ts';
import type { MetricSink } from '../../operations/metric-sink.ts';

export function describeCrdts(to: MetricSink, { merged }: NodeMetrics): void {
  if (merged === undefined) return;
  const { names, memoryBytes, diskBytes, peers } = merged;
  to.gauge('cordwood_merged_names', 'Number of CRDT counters, sets and maps.', names);
  to.gauge('cordwood_merged_bytes', 'Size of the CRDT data.', [
    [{ in: 'memory' }, memoryBytes],
    [{ in: 'disk' }, diskBytes],
  ]);
  to.gauge(
    'cordwood_merged_equal',
    '1 if the peer had the same CRDT data as this node at their last comparison.',
    peers.map(({ id, standing }) => [{ peer: id }, Number(standing === 'equal')]),
  );
}
