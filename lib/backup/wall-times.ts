import { CordwoodError } from '../../protocol/errors.ts';
import type { ClockReading } from './object-names.ts';

/*
 * Entries have the time of the cluster's clock, which does not jump when wall clocks are set. People and logs go by wall clocks,
 * so each history records how the two differ.
 */

/** A leader records a reading when the difference has changed by this much. */
export const CLOCK_STEP_MS = 250;
/** A smaller jump between two readings is drift, and makes no time ambiguous. */
const DRIFT_MS = 4 * CLOCK_STEP_MS;

interface Timeline {
  readonly fromMs: number;
  readonly clocks: readonly ClockReading[];
}

export function wallTimeOf({ clocks }: Pick<Timeline, 'clocks'>, timeMs: number): number {
  const reading = clocks.findLast((each) => each.timeMs <= timeMs);
  return reading === undefined ? timeMs : timeMs + reading.wallMs - reading.timeMs;
}

/** Returns the periods in which no clock was set, in order. */
function periodsOf(timeline: Timeline): (ClockReading & { readonly lengthMs: number })[] {
  const { clocks, fromMs } = timeline;
  const starts = [
    { timeMs: fromMs, wallMs: wallTimeOf(timeline, fromMs) },
    ...clocks.filter(({ timeMs }) => timeMs > fromMs),
  ];
  return starts.map((start, i) => ({
    ...start,
    lengthMs: (starts[i + 1]?.timeMs ?? Infinity) - start.timeMs,
  }));
}

export function earliestWallTimeOf(timeline: Timeline): number {
  return periodsOf(timeline).reduce((least, { wallMs }) => Math.min(least, wallMs), Infinity);
}

/** @throws CordwoodError `CONFLICT` if the wall clocks showed that time twice, or never */
export function clusterTimeOf(timeline: Timeline, wallMs: number): number {
  const times = periodsOf(timeline)
    .filter((period) => period.wallMs <= wallMs && wallMs < period.wallMs + period.lengthMs + DRIFT_MS)
    .map((period) => period.timeMs + Math.min(wallMs - period.wallMs, period.lengthMs));
  if (times.length > 0 && times.at(-1)! - times[0]! <= DRIFT_MS) return times.at(-1)!;
  const why = times.length === 0 ? 'forward, and skipped it' : 'back, and showed it more than once';
  throw new CordwoodError(
    'CONFLICT',
    `the time ${new Date(wallMs).toISOString()} is ambiguous: the nodes' clocks were ` +
      `set ${why}. Specify a log entry index instead, as shown by cordwood inspect`,
  );
}
