import { UsageError } from '../../command-line/exit-codes.ts';

const MONTHS = 'jan feb mar apr may jun jul aug sep oct nov dec'.split(' ');
const UNIT_MS: Readonly<Record<string, number>> = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const AGO = /^(\d+) ?(s|secs?|seconds?|m|mins?|minutes?|h|hours?|d|days?) ago$/;
const CLOCK = String.raw`(?<clock>\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?) ?(?<zone>.*?)`;
const [YEAR, MONTH, DAY] = [
  String.raw`(?<year>\d{4})`,
  String.raw`(?<month>\d\d|[a-z]{3})`,
  String.raw`(?<day>\d\d?)`,
];
/**
 * The accepted forms: ISO 8601 and its relatives; mail, HTTP and access logs; JavaScript's `Date`; the `date`
 * command.
 */
const FORMS = [
  `${YEAR}[-/]${MONTH}[-/]${DAY}[t ]${CLOCK}`,
  `${DAY}[ /](?=[a-z])${MONTH}[ /]${YEAR}[ :]${CLOCK}`,
  `(?=[a-z])${MONTH} ${DAY},? ${YEAR} ${CLOCK}`,
  `(?=[a-z])${MONTH} +${DAY} ${CLOCK} ${YEAR}`,
].map((form) => new RegExp(`^(?:(?:mon|tue|wed|thu|fri|sat|sun),? )?${form}$`));
const OFFSET = /^(?:utc|gmt)?([+-]\d\d):?(\d\d)?(?: [a-z]+| \(.*\))?$/;

/**
 * Milliseconds since 1970, as in JSON logs. This cannot be a log index, because no cluster has that many
 * entries.
 */
export const EPOCH_MS: RegExp = /^\d{13}$/;

/** Reads a time as people and logs write it. `others` names what else `flag` takes. */
export function parseTime(given: string, flag: string, others = '', nowMs: number = Date.now()): number {
  const text = given.trim().toLowerCase();
  const refusal = (why: string): UsageError =>
    new UsageError(
      `${flag} must be a time with a time zone, such as 2030-01-31T14:05:09Z ` +
        `or "10m ago"${others}, not "${given}"${why}`,
    );
  if (EPOCH_MS.test(text)) return Number(text);
  const ago = AGO.exec(text);
  if (ago !== null) return nowMs - Number(ago[1]) * UNIT_MS[ago[2]![0]!]!;
  const fields = FORMS.map((form) => form.exec(text)?.groups).find(Boolean);
  if (fields === undefined) throw refusal('');
  const { year, month, day, clock, zone } = fields as Record<
    'year' | 'month' | 'day' | 'clock' | 'zone',
    string
  >;
  const [, hours, minutes = '00'] = OFFSET.exec(['z', 'utc', 'gmt'].includes(zone) ? '+00' : zone) ?? [];
  if (zone === '') throw refusal(': without a zone, it may be UTC or any local time');
  if (hours === undefined) throw refusal(': time zone names are ambiguous, so give an offset such as +01:00');
  const date = `${year}-${String(MONTHS.indexOf(month) + 1 || month).padStart(2, '0')}-${day.padStart(2, '0')}`;
  const timeMs = Date.parse(`${date}T${clock.replace(',', '.').replace(/^\d:/, '0$&')}${hours}:${minutes}`);
  // `Date.parse` takes February 31 for a day in March.
  if (Number.isNaN(timeMs) || !new Date(date).toISOString().startsWith(date))
    throw refusal(': there is no such time');
  return timeMs;
}
