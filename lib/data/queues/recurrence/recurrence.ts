import { badArgument } from '../../../../protocol/errors.ts';
import { Cron } from './cron.ts';
import { plan, UNPLANNED } from './schedule-rule.ts';

/* Checks and converts the rule of a schedule in the caller of `schedule`, because replicas could disagree. */

/**
 * The times of recurring jobs, in one of two forms.
 *
 * After an outage, a job runs once, and its `dueMs` is the time of the first missed run.
 *
 * - If daylight saving skips 02:30, `30 2 * * *` runs at 03:30. If 02:30 comes twice, it runs the first time, whereas
 *   `30 * * * *` runs both times.
 * - Only the clocks of a majority of the nodes matter. If they are set back by less than 3 hours, no run is repeated.
 *
 * | form of a cron expression | example |
 * |---|---|
 * | any value | `*`, `?` |
 * | lists, and ranges that may wrap around | `1,15`, `jan,july`, `mon-fri`, `22-2` |
 * | steps, after a range or after `*` | `8-18/2` |
 * | the month's last day, last Friday, second Monday | `L`, `friL`, `mon#2` |
 * | short forms | `@minutely`, `@hourly`, `@daily`, `@midnight`, `@weekdays`, `@weekends`, `@weekly`, `@monthly`, `@yearly`, `@annually` |
 *
 * Steps restart each hour, day or month, and must not be longer than that. If neither day field begins with `*`, a
 * match in either is sufficient, as in Vixie cron: `0 0 13 * fri` runs on each 13th and on each Friday. Otherwise, both
 * must match.
 *
 * Name a time zone as in `Europe/London`. Ambiguous abbreviations such as `BST` are refused.
 */
export type Recurrence =
  | { readonly everyMs: number; readonly cron?: undefined; readonly tz?: undefined }
  | {
      /** Second (optional), minute, hour, day, month and day of the week; or a short form, such as `@daily`. */
      readonly cron: string;
      /** The time zone, such as `Europe/Berlin`. Default: UTC. */
      readonly tz?: string | undefined;
      readonly everyMs?: undefined;
    };

/** A `Recurrence` as it is sent. */
export type SentRule = number | string | readonly [cron: string, tz: string];

/** Further shorthands. Replicas do not know them, so they are never sent. */
const SYNONYMS: ReadonlyMap<string, string> = new Map([
  ['@midnight', '@daily'],
  ['@annually', '@yearly'],
  ['@minutely', '* * * * *'],
  ['@weekdays', '0 0 * * 1-5'],
  ['@weekends', '0 0 * * 0,6'],
]);

/**
 * Converts the rule of a schedule to the form in which it is sent. The time zone is checked here, because
 * replicas may disagree about which zones exist. Likely mistakes are also rejected here, because replicas
 * must accept them when they replay a log.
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
  if (known !== undefined) checkSteps(known);
  if (tz === undefined) return known ?? everyMs!;
  if (known === undefined) throw badArgument(new TypeError('only a schedule with cron can have a time zone'));
  checkZone(tz);
  return [known, tz];
}

/** Abbreviations that mean the same everywhere. */
const UNAMBIGUOUS = /^(utc|uct|gmt|[cemw]et)$/i;

function checkZone(tz: string): void {
  if (typeof tz !== 'string' || plan({ cron: new Cron('@daily'), zone: tz }, 0) === UNPLANNED)
    throw badArgument(
      new RangeError(`${JSON.stringify(tz).slice(0, 100)} is not a time zone such as Europe/Berlin`),
    );
  if (!/^[a-z]{3}$/i.test(tz) || UNAMBIGUOUS.test(tz)) return;
  const { timeZone } = new Intl.DateTimeFormat('en-US', { timeZone: tz }).resolvedOptions();
  throw badArgument(
    new RangeError(
      `the time zone "${tz}" is ambiguous: use the name of a location. A stored schedule with this zone runs in ${timeZone}`,
    ),
  );
}

function checkSteps(cron: string): void {
  let mistake: string | undefined;
  try {
    ({ mistake } = new Cron(cron));
  } catch {
    // The cluster refuses an expression that is invalid.
  }
  if (mistake !== undefined) throw badArgument(new RangeError(mistake));
}

/** Returns the time of the next job, given the answer to `schedule`. For a new rule with a zone, that answer is nil. */
export function nextTimeOf(rule: SentRule, answer: number | null): number {
  if (answer !== null || typeof rule !== 'object') return answer!;
  return plan({ cron: new Cron(rule[0]), zone: rule[1] }, Date.now());
}
