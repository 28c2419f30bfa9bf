import { badArgument } from '../../../../protocol/errors.ts';
import { Cron } from './cron.ts';
import { plan, UNPLANNED } from './schedule-rule.ts';

/* What the callers of `schedule` do, because replicas must not. */

/** The times of recurring jobs, in one of two forms. */
export type Recurrence =
  | { readonly everyMs: number; readonly cron?: undefined; readonly tz?: undefined }
  | {
      /** Second (optional), minute, hour, day, month and day of the week; or `@hourly`, `@daily`, `@weekly`, `@monthly`, `@yearly`. */
      readonly cron: string;
      /** The time zone, such as `Europe/Berlin`. Default: UTC. */
      readonly tz?: string | undefined;
      readonly everyMs?: undefined;
    };

/** A `Recurrence` as it is sent. */
export type SentRule = number | string | readonly [cron: string, tz: string];

/** Further shorthands. Earlier replicas refuse them, so they are never sent. */
const SYNONYMS: ReadonlyMap<string, string> = new Map([
  ['@midnight', '@daily'],
  ['@annually', '@yearly'],
  ['@minutely', '* * * * *'],
  ['@weekdays', '0 0 * * 1-5'],
  ['@weekends', '0 0 * * 0,6'],
]);

/**
 * Converts the rule of a schedule to the form in which it is sent. Its zone is checked here, because replicas may
 * disagree about which zones exist.
 */
export function ruleOf({
  cron,
  everyMs,
  tz,
}: {
  readonly cron?: string | undefined;
  readonly everyMs?: number | undefined;
  readonly tz?: string | undefined;
}): SentRule {
  if ((cron === undefined) === (everyMs === undefined))
    throw badArgument(new TypeError('a schedule needs either everyMs or cron, but not both'));
  const known = typeof cron === 'string' ? (SYNONYMS.get(cron.trim().toLowerCase()) ?? cron) : cron;
  if (tz === undefined) return known ?? everyMs!;
  if (known === undefined) throw badArgument(new TypeError('only a schedule with cron can have a time zone'));
  if (typeof tz !== 'string' || plan({ cron: new Cron('@daily'), zone: tz }, 0) === UNPLANNED)
    throw badArgument(
      new RangeError(`${JSON.stringify(tz).slice(0, 100)} is not a time zone such as Europe/Berlin`),
    );
  return [known, tz];
}

/** Abbreviations that mean the same everywhere. */
const UNAMBIGUOUS = /^(utc|uct|gmt|[cemw]et)$/i;

/** Says what can only be a mistake in a rule that the cluster has accepted; undefined if there is nothing. */
export function warningOf(rule: SentRule): string | undefined {
  if (typeof rule === 'number') return undefined;
  const [cron, tz] = typeof rule === 'string' ? [rule] : rule;
  if (tz === undefined || !/^[a-z]{3}$/i.test(tz) || UNAMBIGUOUS.test(tz)) return new Cron(cron).warnings[0];
  const { timeZone } = new Intl.DateTimeFormat('en-US', { timeZone: tz }).resolvedOptions();
  return `the time zone "${tz}" is ambiguous, and is interpreted as ${timeZone}; use a location name, such as Europe/London`;
}

/** Returns the time of the next job, given the answer to `schedule`. For a new rule with a zone, that answer is nil. */
export function nextTimeOf(rule: SentRule, answer: number | null): number {
  if (answer !== null || typeof rule !== 'object') return answer!;
  return plan({ cron: new Cron(rule[0]), zone: rule[1] }, Date.now());
}
