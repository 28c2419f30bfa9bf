import {
  createHistogram,
  type EventLoopUtilization,
  performance,
  type RecordableHistogram,
} from 'node:perf_hooks';
import { setImmediate, setTimeout } from 'node:timers';
import { collectDefaultMetrics, type Histogram, Registry } from 'prom-client';
import type { LatencyCounts } from '../../node/1-sensors/health/latency.ts';
import type { Labels, MetricSink, Values } from '../../operations/metric-sink.ts';

type Kind = 'counter' | 'gauge' | 'histogram';

interface Value {
  readonly metricName?: string;
  readonly labels: Labels;
  readonly value: number;
}

interface Metric {
  readonly name: string;
  readonly help: string;
  readonly type: Kind;
  readonly values: readonly Value[];
}

/** Series that are rendered in one turn. One app's queues can have 60,000, and meanwhile the node sends no heartbeat. */
const SLICE = 2000;
/** The lines HELP and TYPE, which a metric must have only once. */
const HEADER = /^[^\n]*\n[^\n]*\n/;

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
  readonly #metrics = new Map<string, Metric>();

  get contentType(): string {
    return Registry.PROMETHEUS_CONTENT_TYPE;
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
    for (const [name, value] of Object.entries(lag.collect()))
      this.gauge(`${LAG}_${name}_seconds`, LAG_HELP[name]!, value);
    let text = '';
    let inTurn = 0;
    for (const metric of this.#metrics.values()) {
      for (let from = 0; from === 0 || from < metric.values.length; from += SLICE) {
        const values = metric.values.slice(from, from + SLICE);
        const lines = await linesOf({ ...metric, values });
        text += from === 0 ? lines : lines.replace(HEADER, '');
        if ((inTurn += values.length) < SLICE) continue;
        inTurn = 0;
        await new Promise((resolve) => setImmediate(resolve));
      }
      text += '\n';
    }
    return text + (await registry.metrics());
  }

  #add(type: Kind, name: string, help: string, values: readonly Value[]): void {
    if (this.#metrics.has(name)) throw new Error(`the metric ${name} is described twice`);
    this.#metrics.set(name, { name, help, type, values });
  }
}

function linesOf(metric: Metric): Promise<string> {
  const registry = new Registry();
  // The fields of a metric that the registry uses; prom-client's own classes would keep a second copy of every
  // number.
  const source = { name: metric.name, get: async () => ({ ...metric, aggregator: 'sum' }) };
  registry.registerMetric(source as unknown as Parameters<Registry['registerMetric']>[0]);
  return registry.metrics();
}

function valuesOf(value: Values): Value[] {
  if (typeof value === 'number') return [{ labels: {}, value }];
  return value.map(([labels, each]) => ({ labels, value: each }));
}

/** Interval between two measurements while the process is busy. */
const BUSY_MS = 10;
/** The longest interval while the process is idle, so that it can sleep. */
const IDLE_MS = 1_000;
/** A process that is busy for a smaller share of its time counts as idle. */
const IDLE_SHARE = 0.05;
const NS_PER_MS = 1e6;
const NS_PER_S = 1e9;

/**
 * Measures the delay of the event loop in the same way as Node's `monitorEventLoopDelay`: the time between two ticks of
 * 10 ms. Node's own monitor permanently wakes an idle process a hundred times a second.
 */
export class LoopLag {
  readonly #histogram: RecordableHistogram = createHistogram();
  #intervalMs = BUSY_MS;
  #sinceMs: number = performance.now();
  #utilization: EventLoopUtilization = performance.eventLoopUtilization();

  constructor() {
    this.#arm();
  }

  /** Returns the delays since the last call, in seconds, keyed by the suffixes of prom-client's metric names. */
  collect(): Readonly<Record<string, number>> {
    const histogram = this.#histogram;
    if (histogram.count === 0) this.#record(0);
    const lags = {
      min: histogram.min / NS_PER_S,
      max: histogram.max / NS_PER_S,
      mean: histogram.mean / NS_PER_S,
      stddev: histogram.stddev / NS_PER_S,
      p50: histogram.percentile(50) / NS_PER_S,
      p90: histogram.percentile(90) / NS_PER_S,
      p99: histogram.percentile(99) / NS_PER_S,
    };
    histogram.reset();
    return lags;
  }

  #arm(): void {
    setTimeout(this.#tick, this.#intervalMs).unref();
  }

  readonly #tick = (): void => {
    const nowMs = performance.now();
    const lateMs = Math.max(0, nowMs - this.#sinceMs - this.#intervalMs);
    // One measurement counts as many times as it replaces measurements at a fixed interval. Otherwise busy times would
    // have more weight than idle ones.
    for (let ms = BUSY_MS; ms < this.#intervalMs; ms += BUSY_MS) this.#record(0);
    this.#record(lateMs);
    const utilization = performance.eventLoopUtilization();
    const isIdle = performance.eventLoopUtilization(utilization, this.#utilization).utilization < IDLE_SHARE;
    this.#intervalMs = isIdle ? Math.min(2 * this.#intervalMs, IDLE_MS) : BUSY_MS;
    this.#utilization = utilization;
    this.#sinceMs = nowMs;
    this.#arm();
  };

  #record(lateMs: number): void {
    this.#histogram.record(Math.round((BUSY_MS + lateMs) * NS_PER_MS));
  }
}
