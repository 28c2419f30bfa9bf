import type { LatencyCounts } from '../node/1-sensors/health/latency.ts';

export type Labels = Readonly<Record<string, string | number>>;
/** One number, or one for each combination of labels. */
export type Values = number | readonly (readonly [Labels, number])[];

/** Returns the present value of a series that a report lacks: 0 if its subject no longer exists, and undefined if that is unknown. */
export type AbsentValue = (name: string, labels: Labels) => number | undefined;

/** What a receiver remembers of earlier reports. By default, a labelled gauge that a report lacks has ended, and is set to 0. */
export interface GaugeMemory {
  /** Declares that this report may omit series with `label` that have not ended. */
  lookUpAbsent(label: string, valueOf: AbsentValue): void;
}

/** Receives the metrics: as text for Prometheus, or as lines for StatsD. A new metric appears in both. */
export interface MetricSink {
  /** Only for a receiver that repeats the last value of each gauge, as a StatsD daemon does. */
  readonly memory?: GaugeMemory;
  gauge(name: string, help: string, value: Values): void;
  /** Adds a counter; `name` ends with `_total`. */
  counter(name: string, help: string, value: Values): void;
  /** Adds a histogram; `name` ends with `_seconds`. */
  histogram(name: string, help: string, counts: LatencyCounts): void;
}
