// Made-up histories of a cluster's metrics, and what Prometheus makes of them.
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { root } from '../../support/root.ts';

export const withoutPromtool: string | false =
  spawnSync('promtool', ['--version']).error !== undefined && 'needs promtool on the PATH';

/** A history has a sample for each minute up to this one, at which it is evaluated. */
export const NOW = 30;

/** A series' value in each minute; null while there is none. */
export type Course = number | ((minute: number) => number | null);
/** By series, without the prefix `cordwood_`: `queue_paused{queue="mail"}`. */
export type Metrics = Readonly<Record<string, Course>>;

/** One address that Prometheus scrapes. */
export interface Target {
  readonly instance: string;
  readonly metrics: Metrics;
  /** The minutes in which it answers. Default: all. */
  readonly from?: number;
  readonly until?: number;
  /** Its namespace in Kubernetes. */
  readonly namespace?: string;
}

/** Whether targets have a label `namespace`, and whether Prometheus lets the node's own one win (`honor_labels`). */
export type Layout = 'plain' | 'kubernetes' | 'honored';
export const LAYOUTS: readonly Layout[] = ['plain', 'kubernetes', 'honored'];

export interface Check {
  readonly expr: string;
  /** By their labels, such as `{queue="mail"}`. */
  readonly expected: Readonly<Record<string, number>>;
}

export interface Trial {
  readonly name: string;
  readonly layout: Layout;
  readonly targets: readonly Target[];
  readonly checks: readonly Check[];
}

/** Returns what promtool has against the trials; empty if all checks hold. `rules`: whether to evaluate the shipped ones. */
export function faultsOf(directory: string, trials: readonly Trial[], rules: boolean): string {
  // Each database takes promtool a tenth of a second. Trials that select their job share one, as clusters share a Prometheus.
  const shares = ({ checks }: Trial): boolean => checks.every(({ expr }) => expr.includes('$job'));
  // It lets a query load only 10,000 samples.
  const sharing = trials.filter(shares);
  const parts = Array.from({ length: Math.ceil(sharing.length / 20) }, (_, i) =>
    sharing.slice(20 * i, 20 * i + 20),
  );
  const groups = [...parts, ...trials.filter((trial) => !shares(trial)).map((trial) => [trial])];
  const tests = groups.map((group) => ({
    name: group.length === 1 ? jobOf(group[0]!) : 'together',
    interval: '1m',
    input_series: group.flatMap((trial) => trial.targets.flatMap((target) => seriesOf(target, trial))),
    promql_expr_test: group.flatMap((trial) =>
      trial.checks.map(({ expr, expected }) => ({
        expr: expr
          .replaceAll('$job', jobOf(trial))
          .replaceAll('$kubernetes', trial.layout === 'plain' ? '' : 'default'),
        eval_time: `${NOW}m`,
        exp_samples: Object.entries(expected).map(([labels, value]) => ({ labels, value })),
      })),
    ),
  }));
  const file = path.join(directory, 'trials.json');
  writeFileSync(
    file,
    JSON.stringify({ rule_files: rules ? [path.join(root, 'deploy/alerts.yaml')] : [], tests }),
  );
  const { status, stdout, stderr } = spawnSync('promtool', ['test', 'rules', file], { encoding: 'utf8' });
  return status === 0 ? '' : stdout + stderr;
}

function jobOf({ name, layout }: Trial): string {
  return `${name} (${layout})`;
}

function seriesOf(target: Target, trial: Trial): object[] {
  // The name that is most easily confused with one of Cordwood's.
  const { instance, metrics, from = 0, until = NOW, namespace = 'default' } = target;
  const { layout } = trial;
  return Object.entries(metrics).map(([series, course]) => {
    const [, name, given] = /^(\w+)(?:\{(.*)\})?$/.exec(series)!;
    const own = layout === 'kubernetes' ? given?.replace('namespace=', 'exported_namespace=') : given;
    const hasOwn = layout === 'plain' || (layout === 'honored' && given?.includes('namespace=') === true);
    const prefix = /^(up$|process_)/.test(name!) ? '' : 'cordwood_';
    const labels = [
      own,
      `job="${jobOf(trial)}"`,
      `instance="${instance}"`,
      hasOwn ? undefined : `namespace="${namespace}"`,
    ];
    const samples = Array.from({ length: NOW + 1 }, (_, minute) =>
      minute < from || minute > until ? null : typeof course === 'number' ? course : course(minute),
    );
    const values = samples.map((value, i) => value ?? ((samples[i - 1] ?? null) === null ? '_' : 'stale'));
    return {
      series: `${prefix}${name}{${labels.filter((label) => label !== undefined).join()}}`,
      values: values.join(' '),
    };
  });
}

/** Returns a course that is `before` until `minute`, and `after` from then on. */
export function from(minute: number, after: number | null, before: number | null = 0): Course {
  return (now) => (now >= minute ? after : before);
}

/** Returns the course of a counter that grows by so much in a second. */
export function perSecond(rate: number): Course {
  return (minute) => minute * 60 * rate;
}

export const LEADS = 'role{role="leader"}';

/** Returns the series of one queue. `figures` has those that are not 0, by the ends of their names, or by state. */
export function queue(namespace: string, figures: Metrics = {}, type = 'queues'): Metrics {
  const labels = `namespace="${namespace}",type="${type}",queue="mail"`;
  const names = [
    'unserved',
    'paused',
    'oldest_waiting_seconds',
    'pushed_total',
    'done_total',
    'failed_total',
    'failed_attempts_total',
  ];
  return Object.fromEntries([
    ...names.map((name) => [`queue_${name}{${labels}}`, figures[name] ?? 0]),
    ...['waiting', 'taken', 'failed'].map((state) => [
      `queue_jobs{${labels},state="${state}"}`,
      figures[state] ?? 0,
    ]),
  ]) as Metrics;
}

/** Returns the series of one stack. `figures` has those that are not 0: `workers`, and the values by state. */
export function stack(namespace: string, figures: Metrics = {}): Metrics {
  const labels = `namespace="${namespace}",stack="logs"`;
  return Object.fromEntries([
    [`stack_workers{${labels}}`, figures['workers'] ?? 0],
    ...['waiting', 'taken', 'failed'].map((state) => [
      `stack_values{${labels},state="${state}"}`,
      figures[state] ?? 0,
    ]),
  ]) as Metrics;
}

/** A leader and a follower that report the same, except for what `ofFollower` says. */
export function cluster(metrics: Metrics, ofFollower: Metrics = {}): Target[] {
  const common = { info: 1, leader_id: 1, ...metrics };
  return [
    { instance: 'a', metrics: { [LEADS]: 1, ...common } },
    { instance: 'b', metrics: { ...common, [LEADS]: 0, ...ofFollower } },
  ];
}

/** The same cluster, whose pods get new addresses at this minute. The new ones also report `changes`. */
export function replaced(targets: readonly Target[], minute: number, changes: Metrics = {}): Target[] {
  return targets.flatMap(({ instance, metrics }) => [
    { instance, metrics, until: minute - 1 },
    { instance: `new-${instance}`, metrics: { ...metrics, ...changes }, from: minute },
  ]);
}

/** The same cluster, whose leader Prometheus does not see from this minute on. */
export function leaderUnseen(targets: readonly Target[], minute: number): Target[] {
  return targets.map((target) => (target.metrics[LEADS] === 1 ? { ...target, until: minute - 1 } : target));
}

/** The same cluster in another namespace of Kubernetes, as a Prometheus sees it that has one job for both. */
export function staging(targets: readonly Target[]): Target[] {
  return targets.map((target) => ({
    ...target,
    instance: `staging-${target.instance}`,
    namespace: 'staging',
  }));
}
