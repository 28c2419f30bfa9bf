// @shares-process
// The board and the alarms in deploy/ use metrics, labels and values that nodes report.
import path from 'node:path';
import t from '../support/tap.ts';
import { readFileSync } from 'node:fs';
import { parse } from 'yaml';
import { describeServer, describeMachine, describeNode } from '../../lib/server/metrics/describe-metrics.ts';
import type { MetricSink, Values } from '../../lib/operations/metric-sink.ts';
import { FrameTotals, HttpTotals } from '../../lib/server/metrics/server-counts.ts';
import { readDocument } from '../docs/support/fences.ts';
import { NodeCluster } from '../support/cluster/node-cluster.ts';
import { root } from '../support/root.ts';
import { BUILT_IN } from '../../lib/built-in/data-types.ts';
import { stacks } from '../../lib/data/stacks/index.ts';
import { describeWorkflows } from '../../lib/extensions/workflows/health.ts';
import { describeNamespaces } from '../../lib/data/namespaces/metrics.ts';
import { readIdentities } from '../../lib/server/access/identities.ts';
import { describeWork } from '../../lib/server/metrics/describe-work.ts';
import { startTestNode } from '../../lib/testing/test-node.ts';
import { workMonitorOf } from '../../lib/work-health/work-monitor.ts';
import { INTERNALS } from '../../lib/node/8-api/requests/internals.ts';

interface Alarms {
  readonly groups: readonly {
    readonly rules: readonly { readonly alert: string; readonly expr: string }[];
  }[];
}
interface Board {
  readonly panels: readonly {
    readonly id: number;
    readonly title: string;
    readonly targets: readonly { readonly expr: string }[];
  }[];
}

const read = (file: string): string => readFileSync(path.join(root, 'deploy', file), 'utf8');
const alarms = (parse(read('alerts.yaml')) as Alarms).groups.flatMap(({ rules }) => rules);
const { panels } = JSON.parse(read('grafana.json')) as Board;

/** The metrics of a node with everything switched on: the values that each label can have, by name. */
const known = new Map<string, Map<string, Set<string>>>();
const add = (name: string, values: Values): void => {
  const labels = new Map<string, Set<string>>();
  for (const [each] of typeof values === 'number' ? [] : values)
    for (const [label, value] of Object.entries(each))
      labels.set(label, (labels.get(label) ?? new Set()).add(String(value)));
  known.set(name, labels);
};
const sink: MetricSink = {
  gauge: (name, _help, values) => add(name, values),
  counter: (name, _help, values) => add(name, values),
  histogram: (name) => {
    for (const part of ['bucket', 'sum', 'count']) add(`${name}_${part}`, 0);
  },
};

t.before(async () => {
  const cluster = await NodeCluster.start(t, 2);
  const memory = { limitBytes: 1, heldBytes: 1, fill: 1, full: true };
  const metrics = {
    ...(await cluster.leader()).metrics(),
    memory,
    backup: {
      isShipping: true,
      isFailing: false,
      lagMs: 0,
      history: '',
      shippedIndex: 1,
      baseMs: 1,
      shippedBytes: 0,
      failedRequests: 0,
    },
    certificateValidTo: 1,
    certificateOverdueAt: 1,
  };
  describeNode(sink, metrics, { dataTypes: BUILT_IN });
  describeMachine(sink, metrics);
  const { node, client } = await startTestNode({ after: (close) => t.teardown(close) });
  await client.queue('mail').schedule('daily', { everyMs: 86_400_000 }, null);
  await client.workflow('order', () => undefined).start(null);
  await client.stack('logs').push('oak');
  stacks.metrics!(sink, metrics, node[INTERNALS].replica.machine, node);
  describeWorkflows(sink, metrics, node[INTERNALS].replica.machine);
  describeNamespaces(sink, metrics, node[INTERNALS].replica.machine);
  describeWork(sink, workMonitorOf(node)!.survey());
  const httpTotals = new HttpTotals();
  for (const method of ['GET', 'POST', 'PUT', 'DELETE'])
    for (const status of [200, 400, 404, 503]) httpTotals.add(method, '/sTop', status);
  describeServer(sink, {
    dataTypes: BUILT_IN,
    totals: new FrameTotals(),
    connections: { binary: 0, http: 0, resp: 0, total: 0 },
    sockets: { size: 0, limit: 1 },
    memory: { output: { bytes: 0 }, waiting: 0 },
    httpTotals,
    certificateValidTo: 1,
    certificateOverdueAt: 1,
    rates: { limited: new Map() },
    access: {
      fault: null,
      anonymousUse: { metrics: 0, read: 0, write: 0, backup: 0, admin: 0 },
      identities: readIdentities('{"namespaces":{"shop":{"maxBytes":1}}}'),
    },
  });
});

t.test('every metric, label and value exists', async (t) => {
  const queries = [
    ...alarms.map(({ alert, expr }) => [alert, expr] as const),
    ...panels.flatMap(({ title, targets }) => targets.map(({ expr }) => [title, expr] as const)),
  ];
  t.ok(queries.length > 20);
  for (const [where, expr] of queries) {
    const uses = [...expr.matchAll(/(cordwood_\w+)(?:\{([^}]*)\})?/g)];
    t.ok(uses.length > 0, where);
    for (const [, name = '', selector = ''] of uses) {
      const labels = known.get(name);
      t.ok(labels, `${where}: ${name}`);
      for (const [, label = '', operator = '', value = ''] of selector.matchAll(
        /(\w+)(=~|!~|!=|=)"([^"]*)"/g,
      )) {
        // Prometheus adds these labels itself.
        if (label === 'job' || (label === 'namespace' && value === '$kubernetes')) continue;
        const values = [...(labels?.get(label) ?? [])];
        const wanted = operator.endsWith('~') ? value.split('|') : [value];
        t.ok(values.length > 0, `${where}: ${name} has the label ${label}`);
        if (label === 'route' || value === 'bullmq') continue;
        for (const each of wanted)
          t.ok(
            values.some((one) => new RegExp(`^(?:${each})$`).test(one)),
            `${where}: ${name}{${label}="${each}"}`,
          );
      }
    }
  }
});

t.test('docs/monitoring.md lists the alerts', async (t) => {
  const listed = [...readDocument('docs/monitoring.md').matchAll(/(?<=^\|.*)`(Cordwood\w+)`/gm)].map(
    ([, name]) => name!,
  );
  t.strictSame(listed.toSorted(), alarms.map(({ alert }) => alert).toSorted());
});

t.test('panels have ids of their own', async (t) => {
  t.equal(new Set(panels.map(({ id }) => id)).size, panels.length);
});
