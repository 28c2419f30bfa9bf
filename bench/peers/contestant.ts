import { setTimeout as delay } from 'node:timers/promises';
import type { DiskCounters } from '../support/probes/disk-counters.ts';
import { type Point, type PointSpec, round } from '../support/load/measure.ts';
import { driftDuring } from '../support/method/drift.ts';
import { resetPeak, sumCpuMs, usageOf } from '../support/probes/process-usage.ts';
import { Histogram } from '../../bin/bench/histogram.ts';

/** A system in a comparison. It is started once and measured many times, in turn with the others. */
export interface Contestant {
  readonly name: string;
  /** The system's guarantees and settings, for the reader. */
  readonly terms: string;
  /** Null if the system does not support this kind of load. */
  measure(spec: PointSpec): Promise<Point | null>;
  stop(): Promise<void>;
}

/** A system that cannot take part, and the reason. */
export interface Absent {
  readonly name: string;
  readonly why: string;
}

/** Returns the system, or null if it cannot take part, and then prints a line with the reason. */
export function present<T extends object>(invited: T | Absent): T | null {
  if (!('why' in invited)) return invited;
  process.stderr.write(`${invited.name} is left out: ${invited.why}\n`);
  return null;
}

export interface LoadFigures {
  readonly operations: number;
  readonly elapsedMs: number;
  /** See `Point`. */
  readonly drift?: number;
  readonly cpuMs: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly maxMs: number;
}

/** Times a load that runs in this process. */
export class LoadTimer {
  readonly #latencies = new Histogram();
  #isMeasuring = false;

  /** Counts an operation, if it ends within the measured time. */
  record(latencyMs: number): void {
    if (this.#isMeasuring) this.#latencies.record(latencyMs);
  }

  async measure(meter: Meter, warmS: number, measureS: number): Promise<LoadFigures> {
    const latencies = this.#latencies;
    await delay(warmS * 1000);
    meter.begin();
    const [cpu, beganMs] = [process.cpuUsage(), performance.now()];
    this.#isMeasuring = true;
    const drift = await driftDuring(measureS * 1000, () => latencies.count);
    this.#isMeasuring = false;
    const [{ user, system }, elapsedMs] = [process.cpuUsage(cpu), performance.now() - beganMs];
    meter.end();
    return {
      operations: latencies.count,
      elapsedMs,
      drift,
      cpuMs: (user + system) / 1000,
      p50Ms: latencies.percentile(0.5),
      p99Ms: latencies.percentile(0.99),
      p999Ms: latencies.percentile(0.999),
      maxMs: latencies.maxMs,
    };
  }
}

/** Measures the resources of the servers while a load runs, and creates a point from both. */
export class Meter {
  readonly #disk: DiskCounters;
  readonly #pids: readonly number[];
  readonly #leaderAt: number;
  #usages: ReturnType<typeof usageOf>;
  #counts: ReturnType<DiskCounters['read']> = null;
  #cpuMs = 0;
  #leaderCpuMs = 0;
  #writtenBytes = 0;
  #flushes = 0;

  /** Without `leaderPid`, the leader's CPU time is reported as 0. */
  constructor(disk: DiskCounters, pids: readonly number[], leaderPid = 0) {
    this.#disk = disk;
    this.#pids = pids;
    this.#leaderAt = pids.indexOf(leaderPid);
    this.#usages = usageOf(pids);
    resetPeak(pids);
  }

  begin(): void {
    this.#usages = usageOf(this.#pids);
    this.#counts = this.#disk.read();
  }

  end(): void {
    const now = usageOf(this.#pids);
    this.#cpuMs = sumCpuMs(now) - sumCpuMs(this.#usages);
    if (this.#leaderAt >= 0)
      this.#leaderCpuMs = now[this.#leaderAt]!.cpuMs - this.#usages[this.#leaderAt]!.cpuMs;
    this.#usages = now;
    const counts = this.#disk.read();
    this.#writtenBytes = (counts?.writtenBytes ?? 0) - (this.#counts?.writtenBytes ?? 0);
    this.#flushes = (counts?.flushes ?? 0) - (this.#counts?.flushes ?? 0);
  }

  point(peer: string, spec: PointSpec, load: LoadFigures): Point {
    const perOp = (value: number, digits: number): number =>
      round(value / Math.max(1, load.operations), digits);
    const counted = this.#disk.device !== null;
    return {
      peer,
      op: spec.operation,
      nodes: this.#pids.length,
      concurrency: spec.outstanding,
      connections: spec.connections,
      value_bytes: spec.valueBytes,
      ops_per_s: Math.round((load.operations / load.elapsedMs) * 1000),
      ...(load.drift !== undefined && { drift: round(load.drift, 3) }),
      p50_ms: round(load.p50Ms, 3),
      p99_ms: round(load.p99Ms, 3),
      p999_ms: round(load.p999Ms, 3),
      max_ms: round(load.maxMs, 3),
      servers_cpu_us_per_op: perOp(this.#cpuMs * 1000, 2),
      leader_cpu_us_per_op: perOp(this.#leaderCpuMs * 1000, 2),
      client_cpu_us_per_op: perOp(load.cpuMs * 1000, 2),
      device_bytes_per_op: counted ? perOp(this.#writtenBytes, 0) : null,
      flush_per_op: counted ? perOp(this.#flushes, 4) : null,
      peak_rss_mb: Math.round(Math.max(...this.#usages.map(({ peakRssBytes }) => peakRssBytes)) / 2 ** 20),
      client_peak_rss_mb: 0,
      verified: 0,
      failed: 0,
      missed: 0,
      faults: [],
    };
  }
}
