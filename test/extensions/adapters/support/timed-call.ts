import type { Outcome, Program } from '../../../sim/pairs/program.ts';

/** The cluster's clock counts whole milliseconds, and a node's reading of it lags by the delay of a message. */
export const CLOCK_SLACK_MS = 100;

/** A call that took effect between two times, if at all. While its outcome is unknown, the second one is Infinity. */
export interface TimedCall {
  readonly askedMs: number;
  answeredMs: number;
  outcome: Outcome<unknown>['outcome'];
}

/** Adds a call to `calls` before it is made, because its program may die. */
export async function timed<Facts extends object, T>(
  program: Program,
  calls: (Facts & TimedCall)[],
  facts: Facts,
  call: () => Promise<T>,
): Promise<(TimedCall & { value: T }) | undefined> {
  const record: Facts & TimedCall = {
    ...facts,
    askedMs: program.nowMs,
    answeredMs: Infinity,
    outcome: 'unknown',
  };
  calls.push(record);
  const result = await program.attempt(call);
  record.outcome = result.outcome;
  if (result.outcome === 'not_applied') calls.splice(calls.indexOf(record), 1);
  if (result.outcome !== 'applied') return undefined;
  record.answeredMs = program.nowMs;
  return { ...record, value: result.value };
}
