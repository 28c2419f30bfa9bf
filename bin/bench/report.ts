import { counted } from '../../lib/util/text.ts';
import type { AdviceLine } from './advice.ts';
import type { Histogram } from './histogram.ts';
import type { ErrorCounts, LoadPlan, LoadProgress, Measurement } from './measure-load.ts';
import type { VerificationCounts } from './workload.ts';

export interface BenchPlan extends LoadPlan {
  readonly workload: 'push-pop' | 'put' | 'get' | 'jobs';
  /** The unique name of the stack, map or queue. */
  readonly name: string;
  readonly connections: number;
  readonly valueBytes: number;
}

export interface LoadSummary {
  readonly elapsedMs: number;
  readonly operations: number;
  readonly operationsPerSecond: number;
  /** The throughput in the last third of the run divided by that in the first; null if the run is too short. */
  readonly drift: number | null;
  /** Operations that were due at the fixed rate, but had not been sent by the end. */
  readonly unsent: number;
  /** Operations that ended with an error after the warm-up. */
  readonly failed: number;
  /** Null if no operation succeeded. At a fixed rate, it includes the failed and the unsent operations. */
  readonly latencyMs: Readonly<Record<'p50' | 'p90' | 'p99' | 'p999' | 'max', number>> | null;
  /** The successful operations. The counts are not cumulative, and add up to `operations`. */
  readonly histogram: readonly { readonly upToMs: number; readonly count: number }[];
  readonly errors: ErrorCounts;
  readonly longestGapMs: number;
}

/** The output of `--json`. Scripts depend on these field names. */
export interface BenchReport extends BenchPlan, LoadSummary {
  readonly leaderChanges: number;
  readonly verification: VerificationCounts & { readonly result: 'passed' | 'failed' | 'incomplete' };
  /** Whether a signal, a closed output or an error stopped the run early. */
  readonly interrupted: boolean;
  readonly cleanedUp: boolean;
}

const BAR_WIDTH = 40;
/** A larger change of the throughput during the run is reported. */
const MAX_DRIFT = 0.15;
/** A shorter gap is not called an outage. */
const MIN_OUTAGE_MS = 1000;
/** Bucket limits from 0.1 ms to 500 s, which is above the range of `Histogram`. */
const BUCKETS_MS = [0.1, 1, 10, 100, 1e3, 1e4, 1e5].flatMap((decade) => [decade, 2 * decade, 5 * decade]);

const rounded = (value: number): number => Number(value.toFixed(3));
const grouped = (value: number): string =>
  value.toLocaleString('en-US', { maximumFractionDigits: value < 100 ? 1 : 0 });
const milliseconds = (ms: number): string => `${ms < 10 ? ms.toFixed(2) : grouped(ms)} ms`;

export function summarize({ generator, elapsedMs, drift, errors }: Measurement): LoadSummary {
  const { operations, failed } = generator;
  const latencies = generator.reportedLatencies();
  const at = (share: number): number => rounded(latencies.percentile(share));
  return {
    elapsedMs: rounded(elapsedMs),
    operations,
    operationsPerSecond: operations === 0 ? 0 : rounded((1000 * operations) / elapsedMs),
    drift: drift === null ? null : rounded(drift),
    unsent: generator.missed,
    failed,
    latencyMs:
      operations === 0
        ? null
        : { p50: at(0.5), p90: at(0.9), p99: at(0.99), p999: at(0.999), max: rounded(latencies.maxMs) },
    histogram: bucketsOf(generator.latencies),
    errors,
    longestGapMs: rounded(generator.longestGapMs),
  };
}

function bucketsOf(latencies: Histogram): LoadSummary['histogram'] {
  const totals = BUCKETS_MS.map((ms) => Math.round(latencies.within(ms) * latencies.count));
  const buckets = BUCKETS_MS.map((upToMs, i) => ({ upToMs, count: totals[i]! - (totals[i - 1] ?? 0) }));
  return buckets.slice(
    buckets.findIndex(({ count }) => count > 0),
    buckets.findLastIndex(({ count }) => count > 0) + 1,
  );
}

export function formatProgress(
  { elapsedMs, operationsPerSecond, latencies, errors }: LoadProgress,
  plan: LoadPlan,
): string {
  // Progress is still reported after the duration, while the last operations complete.
  const seconds = Math.min(Math.round(elapsedMs / 1000), plan.durationMs / 1000);
  return [
    `${grouped(seconds)}/${grouped(plan.durationMs / 1000)} s`.padStart(9),
    `${grouped(operationsPerSecond)} ops/s`.padStart(13),
    `p50 ${milliseconds(latencies.percentile(0.5))}`,
    `p99 ${milliseconds(latencies.percentile(0.99))}`,
    counted(errors, 'error'),
  ].join('   ');
}

export function formatReport(report: BenchReport, advice: readonly AdviceLine[] = []): string {
  const { errors, failed, operations, rate, unsent } = report;
  const lines: string[] = [];
  const add = (label: string, text: string): void => void lines.push(`${label.padEnd(14)}${text}`);
  add(
    'Workload',
    `${report.workload}, ${grouped(report.valueBytes)}-byte values, concurrency ${grouped(report.concurrency)}, ${counted(report.connections, 'connection')}`,
  );
  add(
    'Throughput',
    `${grouped(report.operationsPerSecond)} operations/s (${grouped(report.operations)} in ${grouped(report.elapsedMs / 1000)} s${report.interrupted ? ', stopped early' : ''})`,
  );
  if (rate === null && report.drift !== null && Math.abs(report.drift - 1) > MAX_DRIFT)
    add('Not steady', formatDrift(report.drift));
  for (const [label, text] of advice) add(label, text);
  if (rate !== null)
    add('Target rate', `${grouped(rate)} operations/s; latency counts from the intended send time`);
  const isIncomplete = rate !== null && failed + unsent > 0;
  if (isIncomplete)
    add(
      'Scheduled',
      `${grouped(operations + failed + unsent)} operations: ${grouped(operations)} succeeded, ${grouped(failed)} failed, ${grouped(unsent)} not sent`,
    );
  if (rate !== null && unsent > 0) add('Not sent', `${grouped(unsent)} operations${whyUnsent(report, rate)}`);
  const percentiles = Object.entries(report.latencyMs ?? {}).map(
    ([name, ms]) => `${name.replace('999', '99.9')} ${milliseconds(ms)}`,
  );
  add('Latency', percentiles.join(', ') || 'no operation was measured');
  if (isIncomplete && percentiles.length > 0)
    add('', 'includes failed operations until their error, and unsent ones until the end');
  const codes = Object.entries(errors.byCode).map(([code, count]) => `${grouped(count)} ${code}`);
  add(
    'Errors',
    errors.total === 0
      ? 'none'
      : `${codes.join(', ')} (${grouped(errors.unknownOutcome)} with an unknown outcome)`,
  );
  add(
    'Longest gap',
    `${milliseconds(report.longestGapMs)} without a successful operation (${counted(report.leaderChanges, 'leader change')})`,
  );
  add('Verification', formatVerification(report.verification));
  add('Cleanup', report.cleanedUp ? `removed ${report.name}` : `FAILED: ${report.name} may still exist`);
  return [...lines, ...formatHistogram(report)].join('\n');
}

/** A lower rate helps only if the cluster was responding, but too slowly. */
function whyUnsent({ failed, longestGapMs, unsent }: LoadSummary, rate: number): string {
  const backlogMs = (1000 * unsent) / rate;
  return longestGapMs >= MIN_OUTAGE_MS && (failed > 0 || longestGapMs >= backlogMs / 2)
    ? `, after an outage: no operation succeeded for ${grouped(longestGapMs / 1000)} s`
    : '; lower --rate or raise --concurrency';
}

function formatDrift(drift: number): string {
  const change = `${grouped(Math.round(100 * Math.abs(drift - 1)))} %`;
  return drift > 1
    ? `the throughput was still rising, by ${change} during the run; use a longer --warm-up`
    : `the throughput fell by ${change} during the run`;
}

function formatVerification({
  result,
  verified,
  lost,
  unexpected,
  unverifiable,
}: BenchReport['verification']): string {
  if (result === 'failed')
    return `FAILED: ${counted(lost, 'acknowledged write')} lost, ${counted(unexpected, 'value')} duplicated, corrupt or unexpected`;
  if (result === 'incomplete') return 'INCOMPLETE: the remaining data could not be read';
  const rest =
    unverifiable === 0 ? 'none lost' : `${grouped(unverifiable)} not verifiable because of unknown outcomes`;
  return `passed: ${grouped(verified)} writes verified, ${rest}`;
}

function formatHistogram({ failed, histogram, operations, unsent }: LoadSummary): string[] {
  if (operations === 0) return [];
  const largest = Math.max(...histogram.map(({ count }) => count));
  let total = 0;
  const rows = histogram.map(({ upToMs, count }) => {
    total += count;
    const share = `${((100 * total) / operations).toFixed(2)} %`;
    const bar = '#'.repeat(Math.ceil((BAR_WIDTH * count) / largest));
    return `${`<= ${grouped(upToMs)} ms`.padStart(13)}${grouped(count).padStart(13)}${share.padStart(12)}  ${bar}`.trimEnd();
  });
  const title = `Latency histogram${failed + unsent > 0 ? ' of the successful operations' : ''}`;
  return ['', title, '      latency   operations  cumulative', ...rows];
}
