import { DEFAULT_NAMESPACE } from '../../../protocol/namespaces.ts';
import type { Fields, Operation } from '../../../protocol/operations/operation.ts';
import { unlessLost, UnreadablePage } from '../../bytes/paging/bad-pages.ts';
import { OPEN_VIEW } from '../../machine/abilities.ts';
import { holdersOf } from '../../machine/router.ts';
import { askPart } from '../../machine/shared/ask-part.ts';
import type { StateMachine } from '../../machine/state-machine.ts';
import type { ServiceDefinition } from '../../node/4-serve-requests/services/node-service.ts';
import type { NodeMetrics } from '../../node/8-api/status/status.ts';
import type { Labels, MetricSink } from '../../operations/metric-sink.ts';
import { type Finding, warning } from '../../util/finding.ts';
import { counted } from '../../util/text.ts';
import { Maps } from '../../data/maps/operations.ts';
import { MapPart } from '../../data/maps/state/map-part.ts';
import { FAILURES_KEY, HELD, parsePostponedKey, POSTPONED, storeName } from './layout.ts';

/**
 * Limits the workflows reported, as for queues, so that a workflow per customer does not overwhelm the
 * monitoring system.
 */
const MAX_PER_NAMESPACE = 200;
const MAX_FINDINGS = 10;

interface Health {
  readonly namespace: string | undefined;
  readonly workflow: string;
  readonly held: number;
  readonly failures: number;
  /** The key of one step that transient errors keep postponing. */
  readonly postponed: string | undefined;
}

export function describeWorkflows(to: MetricSink, _: NodeMetrics, machine: StateMachine | undefined): void {
  const all = machine === undefined ? [] : [...healthOf(machine)];
  to.memory?.lookUpAbsent('workflow', (_name, labels) => machine && heldRuns(machine, labels));
  if (all.length === 0) return;
  const each = (figure: 'held' | 'failures'): [Labels, number][] =>
    all.map((one) => [
      { namespace: one.namespace ?? DEFAULT_NAMESPACE, workflow: one.workflow },
      one[figure],
    ]);
  to.gauge(
    'cordwood_workflow_held_runs',
    'Runs that are held because their code does not match their journal, or has a bug.',
    each('held'),
  );
  to.counter('cordwood_workflow_failed_attempts_total', 'Failed step attempts.', each('failures'));
}

/** Names the workflows with held runs or repeatedly postponed steps in `explain` and on the dashboard. */
export const workflowFindings: ServiceDefinition = {
  name: 'workflows',
  create: ({ core, state }) => ({
    // Report nothing without a leader, because a node that is cut off would report holds that have ended.
    findings: (onlyCheap) =>
      onlyCheap || core.leader === 0
        ? []
        : [...healthOf(state.machine)]
            .filter(({ held, postponed }) => held > 0 || postponed !== undefined)
            .slice(0, MAX_FINDINGS)
            .flatMap((health) => [...findingsOf(health)]),
  }),
};

function* findingsOf({ namespace, workflow, held, postponed }: Health): Generator<Finding> {
  const where = namespace === undefined ? '' : ` in the namespace ${namespace}`;
  const data = { type: 'queues', queue: storeName(workflow), ...(namespace !== undefined && { namespace }) };
  const subject = `the workflow ${JSON.stringify(workflow)}${where}`;
  if (held > 0) yield warning('work', 'RUNS_HELD', `${subject} has ${counted(held, 'held run')}`, { data });
  if (postponed === undefined) return;
  const { id, step } = parsePostponedKey(postponed);
  const example = `the step ${JSON.stringify(step)} of the run ${JSON.stringify(id)}`;
  yield warning(
    'work',
    'QUEUE_JOBS_RETURNING',
    `${subject} keeps starting steps that cannot finish, such as ${example}`,
    { data },
  );
}

/** Reads what the workers have noted in the maps of their workflows. */
function* healthOf(machine: StateMachine): Generator<Health> {
  const prefix = storeName('');
  for (const { machine: part, namespace } of holdersOf(machine, OPEN_VIEW)) {
    if (!(part instanceof MapPart)) continue;
    const maps = ask(part, Maps.maps, { prefix, limit: MAX_PER_NAMESPACE }) as { name: string }[] | undefined;
    for (const { name } of maps ?? []) {
      // One query stops after a limited number of keys, which is enough for an alert.
      const held = ask(part, Maps.count, { name, prefix: HELD }) as { count: number } | undefined;
      const total = ask(part, Maps.get, { name, key: FAILURES_KEY }) as { value: unknown } | undefined;
      const failures = typeof total?.value === 'number' ? total.value : 0;
      const page = ask(part, Maps.list, { name, prefix: POSTPONED, limit: 1 }) as
        | { entries: { key: string }[] }
        | undefined;
      const postponed = page?.entries[0]?.key;
      if (held !== undefined)
        yield { namespace, workflow: name.slice(prefix.length), held: held.count, failures, postponed };
    }
  }
}

/**
 * Counts the held runs of a workflow that `healthOf` has left out. Returns undefined if its map cannot be
 * read.
 */
function heldRuns(machine: StateMachine, { namespace, workflow }: Labels): number | undefined {
  for (const { machine: part, namespace: own = DEFAULT_NAMESPACE } of holdersOf(machine, OPEN_VIEW)) {
    if (own !== namespace || !(part instanceof MapPart)) continue;
    const held = unlessLost(() =>
      askPart(part, Maps.count, { name: storeName(String(workflow)), prefix: HELD }),
    );
    return held instanceof UnreadablePage ? undefined : ((held as { count: number } | undefined)?.count ?? 0);
  }
  return 0;
}

/** Returns undefined for what does not exist, or cannot be read. */
function ask(part: MapPart, operation: Operation, fields: Fields): unknown {
  const answer = unlessLost(() => askPart(part, operation, fields));
  return answer instanceof UnreadablePage ? undefined : answer;
}
