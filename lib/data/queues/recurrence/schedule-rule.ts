import { MAX_DELAY_MS } from '../limits.ts';
import { countValues } from '../../../../protocol/msgpack/msgpack-scan.ts';
import { decodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { Cron } from './cron.ts';

/** The next time of a cron schedule for which the leader has not computed one yet. */
export const UNPLANNED = 0;
const MAX_ZONE_LENGTH = 64;
/** Far more than a rule has. */
const MAX_DECODED_VALUES = 1024;

/** The times of a schedule's jobs: an interval in milliseconds, or a cron expression, in UTC if it has no zone. */
export type ScheduleRule = number | CronRule;
export interface CronRule {
  readonly cron: Cron;
  readonly zone?: string;
}

/**
 * Reads a rule. Returns a string if something is wrong with it. The zone is not checked, because replicas may
 * disagree on whether it exists.
 */
export function readRule(bytes: Uint8Array, start: number, end: number): ScheduleRule | string {
  let value: unknown;
  try {
    // Too many values are refused below. Decoding them could exhaust the heap of every replica.
    if (countValues(bytes, start, end, MAX_DECODED_VALUES) <= MAX_DECODED_VALUES)
      value = decodeValue(bytes, start, end);
    const [text, zone, ...more] = Array.isArray(value) ? (value as unknown[]) : [value];
    const hasZone = typeof zone === 'string' && zone.length <= MAX_ZONE_LENGTH && more.length === 0;
    if (typeof text === 'string' && (hasZone || text === value)) {
      const cron = new Cron(text);
      return cron.next(0) === null ? 'There is no such day.' : hasZone ? { cron, zone } : { cron };
    }
  } catch (error) {
    return (error as Error).message;
  }
  if (typeof value === 'number' && Number.isInteger(value) && value >= 1 && value <= MAX_DELAY_MS)
    return value;
  return `A schedule is a cron expression, or a number of milliseconds from 1 to ${MAX_DELAY_MS}.`;
}

/** Whether replicas below level 3 refuse the rule. */
export function isExtended(rule: ScheduleRule | string): boolean {
  return typeof rule === 'object' && rule.cron.isExtended;
}

/** Returns the next time after `nowMs`, in UTC. Intervals are counted from `lastMs`, so that they stay regular. */
export function nextOf(rule: ScheduleRule, lastMs: number, nowMs: number): number {
  if (typeof rule === 'number') return lastMs + (Math.floor((nowMs - lastMs) / rule) + 1) * rule;
  return rule.cron.next(nowMs) ?? nowMs + MAX_DELAY_MS;
}

/** Returns the next time after `wallMs`, or `UNPLANNED` if this process does not know the zone. Not for `apply`. */
export function plan(rule: CronRule, wallMs: number): number {
  if (rule.zone === undefined) return nextOf(rule, wallMs, wallMs);
  try {
    return rule.cron.nextIn(rule.zone, wallMs) ?? wallMs + MAX_DELAY_MS;
  } catch {
    return UNPLANNED;
  }
}
