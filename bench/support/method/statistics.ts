/** The 97.5th percentile of Student's t distribution, for 1 to 30 degrees of freedom. */
const STUDENT_T = [
  12.71, 4.3, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26, 2.23, 2.2, 2.18, 2.16, 2.14, 2.13, 2.12, 2.11, 2.1,
  2.09, 2.09, 2.08, 2.07, 2.07, 2.06, 2.06, 2.06, 2.05, 2.05, 2.05, 2.04,
];

/** A ratio and its 95 % confidence interval. */
export interface Interval {
  readonly estimate: number;
  readonly low: number;
  readonly high: number;
}

export function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}

export function geometricMean(ratios: readonly number[]): number {
  return Math.exp(mean(ratios.map(Math.log)));
}

/** Returns the geometric mean of independent ratios. The interval of a single ratio is unbounded. */
export function meanRatio(ratios: readonly number[]): Interval {
  const logs = ratios.map(Math.log);
  const center = mean(logs);
  const degrees = logs.length - 1;
  const variance = logs.reduce((sum, log) => sum + (log - center) ** 2, 0) / degrees;
  return intervalOf(center, Math.sqrt(variance / logs.length), degrees);
}

/** Returns the ratio of the last to the first value on the regression line through a series. */
export function trend(series: readonly number[]): Interval {
  const logs = series.map(Math.log);
  const steps = logs.length - 1;
  const center = mean(logs);
  const offsets = logs.map((_, i) => i - steps / 2);
  const spread = offsets.reduce((sum, offset) => sum + offset ** 2, 0);
  const slope = offsets.reduce((sum, offset, i) => sum + offset * logs[i]!, 0) / spread;
  const residual = offsets.reduce((sum, offset, i) => sum + (logs[i]! - center - slope * offset) ** 2, 0);
  const degrees = logs.length - 2;
  return intervalOf(steps * slope, steps * Math.sqrt(residual / degrees / spread), degrees);
}

function intervalOf(log: number, standardError: number, degrees: number): Interval {
  const margin = degrees < 1 ? Infinity : STUDENT_T[Math.min(degrees, STUDENT_T.length) - 1]! * standardError;
  return { estimate: Math.exp(log), low: Math.exp(log - margin), high: Math.exp(log + margin) };
}
