// The queries of the Grafana dashboard and of the manual: what they show of a troubled cluster, and of an idle one.
import { readFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { readDocument } from '../docs/support/fences.ts';
import { root } from '../support/root.ts';
import { testDir } from '../support/test-dir.ts';
import {
  type Check,
  cluster,
  faultsOf,
  LAYOUTS,
  leaderUnseen,
  LEADS,
  type Metrics,
  NOW,
  perSecond,
  queue,
  replaced,
  stack,
  staging,
  type Target,
  withoutPromtool as skip,
} from './support/promtool.ts';

const { panels } = JSON.parse(readFileSync(path.join(root, 'deploy/grafana.json'), 'utf8')) as {
  panels: { title: string; targets: { expr: string; legendFormat: string }[] }[];
};

/** Everything that the dashboard shows. With `n` = 0 nothing happens; a follower that is cut off has a larger one. */
function work(n: number): Metrics {
  const rates = {
    pushed_total: perSecond(3 * n),
    done_total: perSecond(2 * n),
    failed_attempts_total: perSecond(n),
  };
  return {
    ...queue('shop', { waiting: 20 * n, oldest_waiting_seconds: 30 * n, ...rates }),
    ...queue('blog', { waiting: n }),
    ...stack('shop', { waiting: 40 * n, taken: 6 * n, failed: 5 * n, workers: 2 * n }),
    ...stack('blog', { waiting: n }),
    'namespace_bytes{namespace="shop"}': 500 * n,
    'namespace_bytes{namespace="blog"}': 7 * n,
    'namespace_quota_bytes{namespace="shop"}': 1000,
    'namespace_commands_total{namespace="shop"}': perSecond(4 * n),
  };
}

function ofNode(n: number): Metrics {
  const histogram = (name: string): Metrics => ({
    [`${name}_seconds_bucket{le="1"}`]: perSecond(1),
    [`${name}_seconds_bucket{le="2"}`]: perSecond(1 + 3 * n),
    [`${name}_seconds_bucket{le="+Inf"}`]: perSecond(1 + 3 * n),
  });
  return {
    'peer_connected{peer="3"}': 1 - n,
    'peer_match_index{peer="3"}': 100 - 40 * n,
    quarantined: n,
    disk_low: n,
    cert_expires_seconds: 60 * NOW + 1000 - 900 * n,
    peer_cert_expires_seconds: 60 * NOW + 2000 - 900 * n,
    'limited_total{identity="shop"}': perSecond(n),
    'requests_total{kind="command"}': perSecond(5 * n),
    'requests_total{kind="query"}': perSecond(9),
    'answers_total{status="busy"}': perSecond(n),
    'answers_total{status="ok"}': perSecond(9),
    'http_requests_total{method="POST",route="/sPush",status="200"}': perSecond(3 * n),
    'http_requests_total{method="POST",route="/sTop",status="200"}': perSecond(9),
    'http_requests_total{method="POST",route="/sPush",status="503"}': perSecond(2 * n),
    'http_requests_total{method="GET",route="none",status="404"}': perSecond(9),
    ...histogram('commit'),
    ...histogram('sync'),
    'index{at="last"}': 100,
    'index{at="commit"}': 100 - 5 * n,
    'index{at="applied"}': 100 - 7 * n,
    disk_free_bytes: 1000 - 900 * n,
    log_bytes: 10 + n,
    snapshot_bytes: 20 + n,
  };
}

/** For each query of a panel: its lines in the troubled cluster and in the idle one, as `legend=value`. */
const both = (value: number): string => `new-a=${value} new-b=${value}`;
const SHOWN: Readonly<Record<string, readonly (readonly [string, string])[]>> = {
  Leader: [['=1', '=1']],
  'Nodes reporting metrics': [['=2', '=2']],
  'Lost connections': [['=2', '=0']],
  'In quarantine': [['=2', '=0']],
  'Disks nearly full': [['=2', '=0']],
  'Certificate expires in': [
    ['=100', '=1000'],
    ['=1100', '=2000'],
  ],
  'Waiting values': [['shop/logs=40 blog/logs=1', 'shop/logs=0 blog/logs=0']],
  'Values in progress': [['shop/logs=6 blog/logs=0', 'shop/logs=0 blog/logs=0']],
  'Failed values': [['shop/logs=5 blog/logs=0', 'shop/logs=0 blog/logs=0']],
  'Stack workers': [['shop/logs=2 blog/logs=0', 'shop/logs=0 blog/logs=0']],
  'Waiting jobs': [['shop/mail=20 blog/mail=1', 'shop/mail=0 blog/mail=0']],
  'Age of the oldest job': [['shop/mail=30 blog/mail=0', 'shop/mail=0 blog/mail=0']],
  'Jobs added and completed': [
    ['shop/mail=3 blog/mail=0', 'shop/mail=0 blog/mail=0'],
    ['shop/mail=2 blog/mail=0', 'shop/mail=0 blog/mail=0'],
  ],
  'Failed attempts': [['shop/mail=1 blog/mail=0', 'shop/mail=0 blog/mail=0']],
  'Namespace size': [['shop=500 blog=7', 'shop=0 blog=0']],
  'Quota usage': [['shop=0.5', 'shop=0']],
  'Commands by namespace': [['shop=4', 'shop=0']],
  'Rate-limited clients': [['shop=2', '']],
  'Leader seen by each node': [['new-a=1 new-b=3', both(1)]],
  Writes: [
    ['=10', '=0'],
    ['=6', '=0'],
  ],
  'Refused, or outcome unknown': [
    ['busy=2', ''],
    ['503=4', ''],
  ],
  'Commit latency': [
    [both(1.33), both(0.5)],
    [both(1.99), both(0.99)],
  ],
  'Log fsync latency': [
    [both(1.33), both(0.5)],
    [both(1.99), both(0.99)],
  ],
  'Replication lag': [['3=40', '3=0']],
  'Pending log entries': [
    [both(5), both(0)],
    [both(2), both(0)],
  ],
  'Free disk space': [[both(100), both(1000)]],
  'Log and snapshot': [
    [both(11), both(10)],
    [both(21), both(20)],
  ],
};

/** Checks the lines as Grafana labels them. Two lines with the same legend would show as their sum. */
function checkOf({ expr, legendFormat }: { expr: string; legendFormat: string }, lines: string): Check {
  const labels = [...legendFormat.matchAll(/\{\{(\w+)\}\}/g)].map(([, label]) => label!);
  const query = expr.replaceAll('$__rate_interval', '5m');
  const samples = (lines === '' ? [] : lines.split(' ')).map((line) => {
    const [legend, value] = line.split('=') as [string, string];
    return [
      `{${labels.map((label, i) => `${label}="${legend.split('/')[i]}"`).join()}}`,
      Number(value),
    ] as const;
  });
  return { expr: `round(sum by (${labels.join()}) (${query}), 0.01)`, expected: Object.fromEntries(samples) };
}

t.test(
  'the dashboard, after a rolling restart, beside a node that is cut off and another cluster',
  { skip },
  async (t) => {
    t.strictSame(
      panels.map(({ title, targets }) => [title, targets.length]),
      Object.entries(SHOWN).map(([title, queries]) => [title, queries.length]),
    );
    const histories = [
      cluster({ ...work(1), ...ofNode(1) }, { ...work(9), leader_id: 3 }),
      cluster({ ...work(0), ...ofNode(0) }),
    ];
    const trials = histories.flatMap((targets, i) => {
      const checks = panels.flatMap((panel) =>
        panel.targets.map((target, at) => checkOf(target, SHOWN[panel.title]![at]![i]!)),
      );
      return LAYOUTS.map((layout) => ({
        name: i === 0 ? 'troubled' : 'idle',
        layout,
        // Another cluster has the same job wherever Prometheus can tell the two apart.
        targets: [
          ...replaced(targets, 20),
          ...(layout === 'plain' ? [] : staging(cluster({ ...work(50), ...ofNode(1) }))),
        ],
        checks,
      }));
    });
    t.equal(faultsOf(testDir(t), trials, false), '');
  },
);

t.test(
  'the dashboard shows stacks, queues and namespaces while the leader is not scraped',
  { skip },
  async (t) => {
    const checks = panels.flatMap(({ title, targets }) =>
      targets.flatMap((target, at) =>
        target.legendFormat.includes('{{namespace}}') ? [checkOf(target, SHOWN[title]![at]![0])] : [],
      ),
    );
    t.equal(checks.length, 12);
    const targets = leaderUnseen(cluster(work(1)), 20);
    const trials = LAYOUTS.map((layout) => ({ name: 'unseen', layout, targets, checks }));
    t.equal(faultsOf(testDir(t), trials, false), '');
  },
);

t.test("the manual's query for autoscalers", { skip }, async (t) => {
  const queries = [...readDocument('docs/monitoring.md').matchAll(/^```\w*\n([^]*?)^```/gm)]
    .map(([, text]) => text!)
    .filter((text) => /cordwood_\w+\{/.test(text));
  t.equal(queries.length, 1, 'it is the only one there');
  const two = queue('default', { waiting: 1, taken: 1, failed: 50 });
  const histories: Readonly<Record<string, readonly [Target[], number]>> = {
    'beside another namespace': [cluster({ ...two, ...queue('staging', { waiting: 900 }) }), 2],
    'beside a node that is cut off': [cluster(two, queue('default', { waiting: 500 })), 2],
    'with new addresses': [replaced(cluster(two), NOW), 2],
    'during an election': [cluster({ ...two, [LEADS]: 0 }), 2],
    'only others have jobs': [
      cluster({ ...queue('default'), ...queue('staging', { waiting: 900 }) }, two),
      0,
    ],
  };
  const trials = Object.entries(histories).flatMap(([name, [targets, jobs]]) =>
    LAYOUTS.map((layout) => ({
      name,
      layout,
      targets,
      checks: [{ expr: queries[0]!, expected: { '{}': jobs } }],
    })),
  );
  const ofOne = queries[0]!.replace('cordwood_role{', 'cordwood_role{job="$job", namespace="$kubernetes", ');
  for (const layout of ['kubernetes', 'honored'] as const)
    trials.push({
      name: 'during an election beside another cluster',
      layout,
      targets: [...cluster({ ...two, [LEADS]: 0 }), ...staging(cluster(queue('default', { waiting: 900 })))],
      checks: [{ expr: ofOne, expected: { '{}': 2 } }],
    });
  t.equal(faultsOf(testDir(t), trials, false), '');
});
