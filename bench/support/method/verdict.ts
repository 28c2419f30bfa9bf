import type { Point } from '../load/measure.ts';
import { grouped, table } from '../report/report.ts';
import { POINT_SPEED } from './point-speed.ts';
import { geometricMean, type Interval, meanRatio } from './statistics.ts';

/** "No loss" means that the confidence interval of the speed lies above this ratio. */
const SMALLEST_ACCEPTED = 0.9;

/** The rounds of one load on one pair of clusters. Points with the same index belong to the same round. */
export interface PairedPoints {
  readonly ours: readonly Point[];
  readonly theirs: readonly Point[];
}

/** The rounds on one pair of clusters share that pair's luck with the compiler, so each pair counts as one observation. */
export function ratioOver(pairs: readonly PairedPoints[], figure: (point: Point) => number): Interval {
  return meanRatio(
    pairs.map(({ ours, theirs }) =>
      geometricMean(ours.map((point, i) => figure(point) / figure(theirs[i]!))),
    ),
  );
}

export function verdictOf({ low, high }: Interval): 'no loss' | 'LOSS' | 'undecided' {
  if (low > SMALLEST_ACCEPTED) return 'no loss';
  return high < 1 ? 'LOSS' : 'undecided';
}

/** Formats, for each load, our figures divided by theirs. */
export function verdictTable(loads: readonly (readonly PairedPoints[])[]): string {
  const figures: ((point: Point) => number)[] = [
    (point) => point.ops_per_s,
    (point) => point.p50_ms,
    (point) => point.p99_ms,
    (point) => point.servers_cpu_us_per_op,
  ];
  const rows = loads.map((pairs) => {
    const { op, rate, concurrency, connections, value_bytes } = pairs[0]!.ours[0]!;
    return [
      rate === undefined ? op : `${op} ${grouped(rate)}/s`,
      ...[concurrency, connections, value_bytes].map(grouped),
      ...figures.map((figure) => formatInterval(ratioOver(pairs, figure))),
      verdictOf(ratioOver(pairs, POINT_SPEED.speedOf)),
    ];
  });
  return `${table(['ratio', 'out', 'conns', 'bytes', 'ops/s', 'p50', 'p99', 'node CPU', 'verdict'], rows)}

The brackets are 95 % confidence intervals. "No loss" means that the interval excludes a loss of 10 %, of throughput
or, at a fixed rate, of p50. If the verdict is "undecided", raise --rounds and --clusters.`;
}

function formatInterval({ estimate, low, high }: Interval): string {
  if (!Number.isFinite(estimate)) return '-';
  return estimate.toFixed(2) + (Number.isFinite(high) ? ` [${low.toFixed(2)}, ${high.toFixed(2)}]` : '');
}
