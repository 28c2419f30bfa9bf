import type { LatencyCounts } from '../node/loop/latency.ts';

export type Labels = Readonly<Record<string, string | number>>;
/** One number, or one for each combination of labels. */
export type Values = number | readonly (readonly [Labels, number])[];

/** Receives the metrics: as text for Prometheus, or as lines for StatsD. A new metric appears in both. */
export interface MetricSink {
  gauge(name: string, help: string, value: Values): void;
  /** Adds a counter; `name` ends with `_total`. */
  counter(name: string, help: string, value: Values): void;
  /** Adds a histogram; `name` ends with `_seconds`. */
  histogram(name: string, help: string, counts: LatencyCounts): void;
}
