import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { DEFAULT_NAMESPACE } from '../../../protocol/namespaces.ts';
import type { Fields, Operation } from '../../../protocol/operations/operation.ts';
import { UnreadablePage } from '../../bytes/paging/bad-pages.ts';
import { OPEN_VIEW } from '../../machine/abilities.ts';
import { holdersOf } from '../../machine/router.ts';
import { AS_OBJECTS, readAnswer, writeRequest } from '../../machine/shared/operation-codec.ts';
import type { StateMachine } from '../../machine/state-machine.ts';
import type { NodeMetrics } from '../../node/status/status.ts';
import type { Labels, MetricSink } from '../../operations/metric-sink.ts';
import { Maps } from '../maps/operations.ts';
import { MapPart } from '../maps/state/map-part.ts';
import { FAILURES_KEY, HELD, storeName } from './layout.ts';

/** As for queues: a program that makes a workflow for each customer must not overwhelm the monitoring system. */
const MAX_PER_NAMESPACE = 200;

/** Reads what the workers have noted in the maps of their workflows. */
export function describeWorkflows(to: MetricSink, _: NodeMetrics, machine: StateMachine | undefined): void {
  const held: [Labels, number][] = [];
  const failures: [Labels, number][] = [];
  const prefix = storeName('');
  for (const { machine: part, namespace = DEFAULT_NAMESPACE } of machine
    ? holdersOf(machine, OPEN_VIEW)
    : []) {
    if (!(part instanceof MapPart)) continue;
    const maps = ask(part, Maps.maps, { prefix, limit: MAX_PER_NAMESPACE }) as { name: string }[] | undefined;
    for (const { name } of maps ?? []) {
      const labels = { namespace, workflow: name.slice(prefix.length) };
      // One query counts only so many keys as keeps it short, which is enough for an alert.
      const counted = ask(part, Maps.count, { name, prefix: HELD }) as { count: number } | undefined;
      if (counted !== undefined) held.push([labels, counted.count]);
      const total = ask(part, Maps.get, { name, key: FAILURES_KEY }) as { value: unknown } | undefined;
      failures.push([labels, typeof total?.value === 'number' ? total.value : 0]);
    }
  }
  if (failures.length === 0) return;
  to.gauge(
    'cordwood_workflow_held_runs',
    'Runs whose code disagrees with their journal, or has a bug.',
    held,
  );
  to.counter('cordwood_workflow_failed_attempts_total', 'Attempts of steps that failed.', failures);
}

/** Returns undefined for what does not exist, or cannot be read. */
function ask(part: MapPart, operation: Operation, fields: Fields): unknown {
  const [request, out] = [new ByteWriter(256), new ByteWriter(256)];
  writeRequest(request, operation, fields, AS_OBJECTS);
  const query = request.take();
  try {
    if (part.query(query, 0, query.length, out, { index: 0, timeMs: 0, revision: 0 }) !== Status.ok)
      return undefined;
  } catch (error) {
    if (error instanceof UnreadablePage) return undefined;
    throw error;
  }
  const answer = out.take();
  return readAnswer(operation.answers!, answer, 0, answer.length, AS_OBJECTS);
}
