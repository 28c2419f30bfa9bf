// Each shipped rule, with histories in which it fires and in which it must not. No other rule may fire in any of them.
import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { parse } from 'yaml';
import { root } from '../support/root.ts';
import { testDir } from '../support/test-dir.ts';
import {
  cluster,
  type Course,
  faultsOf,
  from,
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
  type Trial,
  withoutPromtool as skip,
} from './support/promtool.ts';

type Histories = Readonly<Record<string, readonly Target[]>>;
interface Cases {
  readonly fires: Histories;
  readonly quiet: Histories;
  /** Another alert that is due in all of these histories. */
  readonly also?: string;
  /** Set if it is about the namespace `shop`. Its histories are then tried with every layout of labels. */
  readonly isOfShop?: true;
}

const shop = (figures: Metrics, type?: string): Metrics => ({
  ...queue('shop', figures, type),
  ...queue('blog', {}, type),
});
/** Another namespace has a healthy stack of the same name. */
const logs = (figures: Metrics): Metrics => ({
  ...stack('shop', figures),
  ...stack('blog', { workers: 1, taken: 1 }),
});
/** Only a follower that is cut off shows the trouble. */
const stale = (trouble: Metrics, well: Metrics): Target[] => cluster(well, trouble);
const used = (bytes: number): Metrics => ({
  'namespace_bytes{namespace="shop"}': bytes,
  'namespace_quota_bytes{namespace="shop"}': 1000,
  'namespace_bytes{namespace="blog"}': 1e9,
});
const commits = (slowShare: number): Metrics => ({
  'commit_seconds_bucket{le="0.1"}': perSecond(100 * (1 - slowShare)),
  'commit_seconds_bucket{le="0.5"}': perSecond(100 * (1 - slowShare)),
  'commit_seconds_bucket{le="2"}': perSecond(100),
  'commit_seconds_bucket{le="+Inf"}': perSecond(100),
});
const certificate = (name: string, overdueMinute: number): Metrics => ({
  [`${name}_overdue_seconds`]: overdueMinute * 60,
  [`${name}_expires_seconds`]: 1e6,
});
/** For a rule about one series of a node. */
const gauge = (series: string, bad: Course, good: Course): Cases => ({
  fires: { bad: cluster({ [series]: bad }) },
  quiet: { good: cluster({ [series]: good }) },
});
const SCHEDULE = 'schedule_failures{namespace="shop",type="queues",queue="cron:report",schedule="cron"}';
const SNAPSHOTS = 'snapshots_total{outcome="failed"}';
const OMITTED = 'work_omitted_backlogs{namespace="shop"}';
const HELD_RUNS = 'workflow_held_runs{workflow="order",namespace="shop"}';
const appearing = (metrics: Metrics, minute: number): Metrics =>
  Object.fromEntries(
    Object.entries(metrics).map(([series, value]) => [series, from(minute, value as number, null)]),
  );
const sinceMinute20 = (targets: Target[]): Target[] => targets.map((target) => ({ ...target, from: 20 }));

const CASES: Readonly<Record<string, Cases>> = {
  CordwoodNoMetrics: {
    fires: {
      'all nodes are gone': cluster({ info: from(20, null, 1) }),
      'beside another cluster': [
        ...cluster({ info: from(20, null, 1), up: from(20, 0, 1) }),
        ...staging(cluster({})),
      ],
    },
    quiet: {
      'one is': cluster({}, { info: from(20, null, 1), up: from(20, 0, 1) }),
      'new addresses': replaced(cluster({}), 29),
    },
  },
  CordwoodNoLeader: gauge('leader_id', from(20, 0, 1), from(NOW, 0, 1)),
  CordwoodLeaderNotScraped: {
    fires: {
      'for ten minutes': leaderUnseen(cluster({}), 20),
      'beside another cluster': [...leaderUnseen(cluster({}), 20), ...staging(cluster({}))],
    },
    quiet: {
      'for a moment': leaderUnseen(cluster({}), 29),
      'only a follower': cluster({}).slice(0, 1),
    },
  },
  CordwoodPeerDown: gauge('peer_connected{peer="3"}', from(20, 0, 1), from(NOW, 0, 1)),
  CordwoodQuarantined: gauge('quarantined', from(NOW, 1), 0),
  CordwoodNodeRemoved: {
    fires: {
      'and no other': cluster(
        { removed: 0 },
        { removed: 1, quarantined: 1, leader_id: 0, 'peer_connected{peer="1"}': 0 },
      ),
    },
    quiet: { 'a moment ago': cluster({ removed: from(NOW, 1) }) },
  },
  CordwoodClockDiffers: gauge('clock_offset_seconds', -3, 1),
  CordwoodDiskLow: gauge('disk_low', from(NOW, 1), 0),
  CordwoodDiskTooSmall: {
    fires: { small: cluster({ disk_catch_up_bytes: 900, disk_free_bytes: 800 }) },
    quiet: {
      large: cluster({ disk_catch_up_bytes: 900, disk_free_bytes: 1000 }),
      unknown: cluster({ disk_catch_up_bytes: 900, disk_free_bytes: 0 }),
    },
  },
  CordwoodDiskNeedsRepairs: gauge('pages_repaired_total', (minute) => Math.floor(minute / 8), from(20, 50)),
  CordwoodDataLost: gauge('pages_lost', from(NOW, 1), 0),
  CordwoodAnswersDiffer: gauge('answers_differ', from(25, 1), from(NOW, 1)),
  CordwoodMemoryLow: gauge('memory_fill_ratio', 0.9, from(28, 0.9, 0.7)),
  CordwoodMemoryFull: gauge('memory_full', from(NOW, 1), 0),
  CordwoodSnapshotsFail: {
    fires: {
      'one more': cluster({ [SNAPSHOTS]: from(25, 1) }),
      'before the first scrape': sinceMinute20(
        cluster({ [SNAPSHOTS]: 1, process_start_time_seconds: 19 * 60 }),
      ),
    },
    quiet: {
      restarted: cluster({ [SNAPSHOTS]: from(25, 0, 4) }),
      'long ago': sinceMinute20(cluster({ [SNAPSHOTS]: 1, process_start_time_seconds: -3600 })),
    },
  },
  CordwoodBackupBehind: gauge('backup_lag_seconds', from(20, 600), from(27, 600)),
  CordwoodBackupNotShipped: {
    fires: {
      'only followers have the setting': cluster({}, { backup_shipping: 0 }),
      'beside a cluster that ships': [
        ...cluster({}, { backup_shipping: 0 }),
        ...staging(cluster({ backup_shipping: 1 })),
      ],
    },
    quiet: {
      'the leader ships': cluster({ backup_shipping: 1 }, { backup_shipping: 0 }),
      'no backup': cluster({}),
      'only another cluster has a leader': [
        ...cluster({ [LEADS]: 0, leader_id: () => null, backup_shipping: 0 }),
        ...staging(cluster({})),
      ],
    },
  },
  CordwoodBackupFailing: gauge('backup_failing', 1, from(25, 1)),
  CordwoodCertificateExpires: {
    fires: {
      'for clients': cluster(certificate('cert', 10)),
      'for nodes': cluster(certificate('peer_cert', 10)),
    },
    quiet: { 'not due': cluster({ ...certificate('cert', 40), ...certificate('peer_cert', 40) }) },
  },
  CordwoodNeedsAttention: gauge('findings{code="BACKUP_SHARED"}', from(10, 1), from(20, 1)),
  CordwoodAuthFileUnusable: gauge('auth_file_unusable', from(20, 1), from(28, 1)),
  CordwoodSlowCommits: {
    fires: { '5 %': cluster(commits(0.05)) },
    quiet: { '0.5 %': cluster(commits(0.005)) },
  },
  CordwoodQueueNoWorker: {
    isOfShop: true,
    fires: {
      'through a rolling restart': replaced(cluster(shop({ unserved: 1 })), NOW),
      'before the new leader is scraped': leaderUnseen(cluster(shop({ unserved: 1 })), NOW),
    },
    quiet: { 'cut off': stale(shop({ unserved: 1 }), shop({})) },
  },
  CordwoodQueueBacklog: {
    isOfShop: true,
    fires: {
      'beside a paused one': cluster({
        ...queue('shop', { oldest_waiting_seconds: 400 }),
        ...queue('blog', { paused: 1 }),
      }),
      'before the new leader is scraped': leaderUnseen(cluster(shop({ oldest_waiting_seconds: 400 })), NOW),
    },
    quiet: {
      paused: cluster(shop({ oldest_waiting_seconds: 400, paused: 1 })),
      'cut off': stale(shop({ oldest_waiting_seconds: 400 }), shop({})),
    },
  },
  CordwoodJobsFailed: {
    isOfShop: true,
    fires: {
      'one more': cluster(shop({ failed_total: from(25, 6, 5) })),
      'during a rolling restart': replaced(cluster(shop({ failed_total: 5 })), 25, shop({ failed_total: 6 })),
      'before the new leader is scraped': leaderUnseen(cluster(shop({ failed_total: from(25, 6, 5) })), NOW),
      'in a new queue': cluster(appearing(shop({ failed_total: 1 }), 25)),
      'in a queue that was dropped': cluster(
        shop({ failed_total: (minute) => (minute < 10 ? 5 : minute < 25 ? null : 1) }),
      ),
      'before Prometheus has started': sinceMinute20(cluster(shop({ failed_total: 1, failed: 1 }))),
      'BullMQ during a change of leader': [
        {
          instance: 'a',
          metrics: { [LEADS]: 1, info: 1, ...shop({ failed_total: 5 }, 'bullmq') },
          until: 24,
        },
        {
          instance: 'b',
          metrics: { [LEADS]: from(25, 1), info: 1, ...shop({ failed_total: from(25, 6, 5) }, 'bullmq') },
        },
      ],
      BullMQ: cluster(shop({ failed_total: from(25, 6, 5) }, 'bullmq')),
    },
    quiet: {
      'long ago': cluster(shop({ failed_total: from(10, 6, 5), failed: 6 })),
      'new addresses': replaced(cluster(shop({ failed_total: 5, failed: 5 })), 25),
      'a node replays its log': cluster(shop({ failed_total: (minute) => (minute === 24 ? 2 : 5) })),
      'a gap in scraping': cluster(
        shop({ failed_total: (minute) => (minute > 5 && minute < 22 ? null : 5) }),
      ),
      'discarded before Prometheus has started': sinceMinute20(cluster(shop({ failed_total: 1 }))),
      'BullMQ on a node that catches up': stale(
        shop({ failed_total: from(25, 5, 2) }, 'bullmq'),
        shop({ failed_total: 5 }, 'bullmq'),
      ),
      'BullMQ on a new pod that replays its log, and then leads': [
        {
          instance: 'a',
          metrics: { [LEADS]: 1, info: 1, ...shop({ failed_total: 7 }, 'bullmq') },
          until: 24,
        },
        {
          instance: 'b',
          metrics: { [LEADS]: from(25, 1), info: 1, ...shop({ failed_total: from(21, 7, 2) }, 'bullmq') },
          from: 20,
        },
      ],
      'BullMQ after a restart': cluster(shop({ failed_total: from(25, 2, 5) }, 'bullmq')),
      'BullMQ with new addresses': replaced(
        cluster(shop({ failed_total: 2 }, 'bullmq')),
        25,
        shop({ failed_total: 5 }, 'bullmq'),
      ),
    },
  },
  CordwoodAttemptsFail: {
    isOfShop: true,
    fires: { most: cluster(shop({ failed_attempts_total: perSecond(2), done_total: perSecond(1) })) },
    quiet: {
      some: cluster(shop({ failed_attempts_total: perSecond(1), done_total: perSecond(2) })),
      'a node replays its log': replaced(
        cluster(shop({})),
        24,
        shop({ failed_attempts_total: from(25, 900) }),
      ),
    },
  },
  CordwoodStackNoWorker: {
    isOfShop: true,
    fires: {
      stranded: cluster(logs({ taken: 3 })),
      'before the new leader is scraped': leaderUnseen(cluster(logs({ taken: 3 })), NOW),
    },
    quiet: {
      'only waiting values': cluster(logs({ waiting: 900 })),
      'for a moment': cluster(logs({ taken: 3, workers: from(NOW, 0, 1) })),
      'cut off': stale(logs({ taken: 3 }), logs({ taken: 3, workers: 1 })),
      'the locks cannot be read': cluster({ 'stack_values{namespace="shop",stack="logs",state="taken"}': 3 }),
    },
  },
  CordwoodStackFailedValues: {
    isOfShop: true,
    fires: {
      'with a worker': cluster(logs({ failed: 2, workers: 1 })),
      'long after the worker has left': cluster(logs({ failed: 2 })),
      'while the workers restart': cluster(logs({ failed: 2, workers: from(NOW - 1, 0, 1) })),
      'with new addresses': replaced(cluster(logs({ failed: 2, workers: 1 })), NOW),
      'with values in progress': cluster({
        'stack_values{namespace="shop",stack="logs",state="taken"}': 1,
        'stack_values{namespace="shop",stack="logs",state="failed"}': 2,
      }),
    },
    quiet: {
      'only waiting values': cluster(logs({ waiting: 5 })),
      'cut off': stale(logs({ failed: 2, workers: 1 }), logs({ workers: 1 })),
    },
  },
  CordwoodRunsHeld: {
    isOfShop: true,
    fires: { some: cluster({ [HELD_RUNS]: 3 }) },
    quiet: { 'cut off': stale({ [HELD_RUNS]: 3 }, { [HELD_RUNS]: 0 }) },
  },
  CordwoodScheduleFailing: {
    isOfShop: true,
    fires: { three: cluster({ [SCHEDULE]: 3 }) },
    quiet: { two: stale({ [SCHEDULE]: 3 }, { [SCHEDULE]: 2 }) },
  },
  CordwoodBacklogsOmitted: {
    isOfShop: true,
    fires: { some: cluster({ [OMITTED]: 7 }) },
    quiet: { 'cut off': stale({ [OMITTED]: 7 }, { [OMITTED]: 0 }) },
  },
  CordwoodNamespaceAlmostFull: {
    isOfShop: true,
    fires: {
      '80 %': cluster(used(800)),
      'before the new leader is scraped': leaderUnseen(cluster(used(800)), NOW),
    },
    quiet: {
      '79 %, and cut off': stale(used(1000), used(790)),
      'cut off, and no leader is scraped': leaderUnseen(
        stale({ ...used(1000), leader_id: from(NOW, 0, 1) }, used(790)),
        NOW,
      ),
    },
  },
  CordwoodNamespaceFull: {
    isOfShop: true,
    also: 'CordwoodNamespaceAlmostFull',
    fires: {
      'after a change of leader': cluster(
        { ...used(1000), [LEADS]: from(25, 0, 1) },
        { [LEADS]: from(25, 1) },
      ),
    },
    quiet: { '99 %': cluster(used(990)) },
  },
};

const FIRING = 'ALERTS{alertstate="firing",job="$job"}';
const BY_NAME = `group by (alertname) (${FIRING})`;
const BY_NAMESPACE = `count by (alertname, namespace) (label_replace(${FIRING}, "namespace", "$1", "exported_namespace", "(.+)"))`;

t.test('every rule has cases', async (t) => {
  const { groups } = parse(readFileSync(path.join(root, 'deploy/alerts.yaml'), 'utf8')) as {
    groups: { rules: { alert: string }[] }[];
  };
  t.strictSame(
    groups.flatMap(({ rules }) => rules.map(({ alert }) => alert)).toSorted(),
    Object.keys(CASES).toSorted(),
  );
});

t.test('exactly the expected alerts fire', { skip }, async (t) => {
  const trials = Object.entries(CASES).flatMap(([alert, { fires, quiet, also, isOfShop = false }]) =>
    [fires, quiet].flatMap((histories) => {
      const names = [...(histories === fires ? [alert] : []), ...(also === undefined ? [] : [also])];
      const labels = names.map((name) => `{alertname="${name}"${isOfShop ? ',namespace="shop"' : ''}}`);
      // That alert is about all jobs.
      const byName = alert === 'CordwoodNoMetrics' ? BY_NAME.replace(',job="$job"', '') : BY_NAME;
      const checks = [
        {
          expr: isOfShop ? BY_NAMESPACE : byName,
          expected: Object.fromEntries(labels.map((one) => [one, 1])),
        },
      ];
      return Object.entries(histories).flatMap(([name, targets]) =>
        (isOfShop ? LAYOUTS : (['kubernetes'] as const)).map((layout): Trial => ({
          name: `${alert}: ${name}`,
          layout,
          targets,
          checks,
        })),
      );
    }),
  );
  t.equal(faultsOf(testDir(t), trials, true), '');
});

t.test('a cluster whose new pods never answer is still missed after days', { skip }, async (t) => {
  const hourly = (name: string, labels: string, values: string): object => ({
    series: `${name}{${labels}}`,
    values,
  });
  const lost = (job: string, before: string, after?: string): object[] => [
    hourly('cordwood_info', `job="${job}",instance="old"${before}`, '1 stale'),
    ...(after === undefined ? [] : [hourly('up', `job="${job}",instance="new"${after}`, '_ 0x50')]),
  ];
  const series = [
    hourly('cordwood_info', 'job="well",instance="a"', '1x50'),
    ...lost('plain', '', ''),
    ...lost('deployment', ',pod="app-x"', ',pod="app-y"'),
    ...lost('shared', ',pod="cordwood-1"', ',pod="cordwood-1"'),
    ...lost('unscheduled', ''),
    // This cluster was removed, and another app of its job is down.
    ...lost('removed', ',pod="cordwood-1"', ',pod="shop"'),
    ...['shared', 'removed'].map((job) => hourly('up', `job="${job}",instance="blog",pod="blog"`, '1x50')),
  ];
  const missed = (time: string, jobs: string[]): object => ({
    expr: 'group by (job) (ALERTS{alertname="CordwoodNoMetrics",alertstate="firing"})',
    eval_time: time,
    exp_samples: jobs.map((job) => ({ labels: `{job="${job}"}`, value: 1 })),
  });
  const down = ['plain', 'deployment', 'shared'];
  const checks = [missed('5h', [...down, 'unscheduled', 'removed']), missed('48h', down)];
  const file = path.join(testDir(t), 'days.json');
  writeFileSync(
    file,
    JSON.stringify({
      rule_files: [path.join(root, 'deploy/alerts.yaml')],
      evaluation_interval: '1h',
      tests: [{ interval: '1h', input_series: series, promql_expr_test: checks }],
    }),
  );
  const { status, stdout, stderr } = spawnSync('promtool', ['test', 'rules', file], { encoding: 'utf8' });
  t.equal(status === 0 ? '' : stdout + stderr, '');
});
