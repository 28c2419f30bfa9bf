import { collectDefaultMetrics, type Histogram, Registry } from 'prom-client';
import type { LatencyCounts } from '../../node/loop/latency.ts';
import { LoopLag } from './loop-lag.ts';
import type { Labels, MetricSink, Values } from './describe-metrics.ts';

type Kind = 'counter' | 'gauge' | 'histogram';

interface Value {
  readonly metricName?: string;
  readonly labels: Labels;
  readonly value: number;
}

const LAG = 'nodejs_eventloop_lag';
const LAG_HELP: Readonly<Record<string, string>> = {
  min: 'The minimum recorded event loop delay.',
  max: 'The maximum recorded event loop delay.',
  mean: 'The mean of the recorded event loop delays.',
  stddev: 'The standard deviation of the recorded event loop delays.',
  p50: 'The 50th percentile of the recorded event loop delays.',
  p90: 'The 90th percentile of the recorded event loop delays.',
  p99: 'The 99th percentile of the recorded event loop delays.',
};
/** A duration that no process reaches. */
const NEVER_MS = 2 ** 31;

/** Memory, garbage collection, file handles and event loop: these belong to the process, however many nodes it runs. */
interface ProcessMetrics {
  readonly registry: Registry;
  readonly lag: LoopLag;
}

let processMetrics: ProcessMetrics | null = null;

function watchProcess(): ProcessMetrics {
  const registry = new Registry();
  collectDefaultMetrics({ register: registry, eventLoopMonitoringPrecision: NEVER_MS });
  // prom-client's own event loop monitor wakes an idle process a hundred times a second.
  for (const each of ['', ...Object.keys(LAG_HELP).map((name) => `_${name}`)])
    registry.removeSingleMetric(`${LAG}${each}_seconds`);
  const collections = registry.getSingleMetric('nodejs_gc_duration_seconds') as Histogram<'kind'> | undefined;
  for (const kind of ['major', 'minor', 'incremental', 'weakcb']) collections?.zero({ kind });
  return { registry, lag: new LoopLag() };
}

/**
 * Renders the counters of other parts as text for Prometheus. It is created again for each scrape, so it keeps nothing
 * if there are no scrapes.
 */
export class PrometheusText implements MetricSink {
  readonly #registry = new Registry();

  get contentType(): string {
    return this.#registry.contentType;
  }

  gauge(name: string, help: string, value: Values): void {
    this.#add('gauge', name, help, valuesOf(value));
  }

  counter(name: string, help: string, value: Values): void {
    this.#add('counter', name, help, valuesOf(value));
  }

  histogram(name: string, help: string, { boundsMs, counts, count, sumMs }: LatencyCounts): void {
    let below = 0;
    const values: Value[] = counts.map((each, i) => {
      below += each;
      const bound = boundsMs[i];
      const le = bound === undefined ? '+Inf' : bound / 1000;
      return { metricName: `${name}_bucket`, labels: { le }, value: below };
    });
    values.push({ metricName: `${name}_sum`, labels: {}, value: sumMs / 1000 });
    values.push({ metricName: `${name}_count`, labels: {}, value: count });
    this.#add('histogram', name, help, values);
  }

  async render(): Promise<string> {
    const { registry, lag } = (processMetrics ??= watchProcess());
    const startedMs = performance.now();
    await new Promise((resolve) => setImmediate(resolve));
    this.gauge(`${LAG}_seconds`, 'Lag of event loop in seconds.', (performance.now() - startedMs) / 1000);
    for (const [name, value] of Object.entries(lag.take()))
      this.gauge(`${LAG}_${name}_seconds`, LAG_HELP[name]!, value);
    return `${await this.#registry.metrics()}\n${await registry.metrics()}`;
  }

  #add(type: Kind, name: string, help: string, values: readonly Value[]): void {
    // The fields of a metric that the registry uses; prom-client's own classes would keep a second copy of every
    // number.
    const metric = { name, get: async () => ({ name, help, type, values, aggregator: 'sum' }) };
    this.#registry.registerMetric(metric as unknown as Parameters<Registry['registerMetric']>[0]);
  }
}

function valuesOf(value: Values): Value[] {
  if (typeof value === 'number') return [{ labels: {}, value }];
  return value.map(([labels, each]) => ({ labels, value: each }));
}
