import type { CordwoodError, ErrorCode } from '../../protocol/errors.ts';
import type { Histogram } from './histogram.ts';
import { LoadGenerator, type LoadTarget } from './load-generator.ts';

export interface LoadPlan {
  readonly concurrency: number;
  /** Operations per second, or null for a closed loop. */
  readonly rate: number | null;
  readonly warmUpMs: number;
  readonly durationMs: number;
}

export interface ErrorCounts {
  total: number;
  /** The part of `total` that may have been applied. */
  unknownOutcome: number;
  readonly byCode: Partial<Record<ErrorCode, number>>;
}

export interface LoadProgress {
  /** The time since the end of the warm-up. */
  readonly elapsedMs: number;
  /** The throughput since the previous report. */
  readonly operationsPerSecond: number;
  readonly latencies: Histogram;
  readonly errors: number;
}

export interface Measurement {
  readonly generator: LoadGenerator;
  readonly elapsedMs: number;
  /** The throughput in the last third of the run divided by that in the first; null if the run is too short. */
  readonly drift: number | null;
  /** Includes the warm-up. */
  readonly errors: ErrorCounts;
  /** The error that ended the load early, if any. */
  readonly failure: Error | null;
}

const PROGRESS_INTERVAL_MS = 1000;

/** Errors that a failover or an overload causes. Any other error, such as a full disk or quota, ends the load. */
const TRANSIENT: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'NO_LEADER',
  'NOT_LEADER',
  'BUSY',
  'TIMEOUT',
  'OUTCOME_UNKNOWN',
  'CONNECTION_LOST',
  'SHUTTING_DOWN',
  'SESSION_EXPIRED',
  'SESSION_FULL',
]);

/** Runs the warm-up and the measurement. Operations that are in flight at the end are awaited and counted. */
export async function measureLoad(
  target: LoadTarget,
  plan: LoadPlan,
  signal: AbortSignal,
  onProgress: (progress: LoadProgress) => void,
): Promise<Measurement> {
  const errors: ErrorCounts = { total: 0, unknownOutcome: 0, byCode: {} };
  const onFailure = (slot: number, error: CordwoodError): void => {
    errors.total++;
    if (error.outcome === 'unknown') errors.unknownOutcome++;
    errors.byCode[error.code] = (errors.byCode[error.code] ?? 0) + 1;
    target.onFailure(slot, error);
    if (!TRANSIENT.has(error.code)) throw error;
  };
  const generator = new LoadGenerator(
    { send: target.send.bind(target), onSuccess: target.onSuccess.bind(target), onFailure },
    plan.concurrency,
    plan.rate ?? 0,
  );
  const stop = (): void => generator.stop();
  const timers: NodeJS.Timeout[] = [];
  let startMs = 0;
  /** The throughput of each progress interval. */
  const rates: number[] = [];
  const beginMeasuring = (): void => {
    generator.isMeasuring = true;
    startMs = performance.now();
    generator.deadlineMs = startMs + plan.durationMs;
    let previous = { elapsedMs: 0, operations: 0 };
    const report = (): void => {
      const { operations } = generator;
      const latencies = generator.reportedLatencies();
      const elapsedMs = performance.now() - startMs;
      const operationsPerSecond =
        (1000 * (operations - previous.operations)) / (elapsedMs - previous.elapsedMs);
      previous = { elapsedMs, operations };
      if (elapsedMs < plan.durationMs + PROGRESS_INTERVAL_MS / 2) rates.push(operationsPerSecond);
      onProgress({ elapsedMs, operationsPerSecond, latencies, errors: errors.total });
    };
    timers.push(setInterval(report, PROGRESS_INTERVAL_MS), setTimeout(stop, plan.durationMs));
  };
  if (plan.warmUpMs === 0) beginMeasuring();
  else timers.push(setTimeout(beginMeasuring, plan.warmUpMs));
  if (signal.aborted) stop();
  signal.addEventListener('abort', stop);
  const failure = await generator.run().then(
    () => null,
    (error: unknown) => error as Error,
  );
  signal.removeEventListener('abort', stop);
  for (const timer of timers) clearTimeout(timer);
  const elapsedMs = generator.isMeasuring ? performance.now() - startMs : 0;
  return { generator, elapsedMs, drift: driftOf(rates), errors, failure };
}

/** Compares the last third of these rates with the first. Returns null if there is nothing to compare. */
export function driftOf(rates: readonly number[]): number | null {
  const third = Math.ceil(rates.length / 3);
  const sum = (some: readonly number[]): number => some.reduce((total, rate) => total + rate, 0);
  const first = sum(rates.slice(0, third));
  return rates.length < 2 || first === 0 ? null : sum(rates.slice(-third)) / first;
}
