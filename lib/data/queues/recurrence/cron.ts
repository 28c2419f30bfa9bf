const DAY_MS = 86_400_000;
const HOUR_MS = 3_600_000;
const MINUTE_MS = 60_000;
/** The next 29 February can be eight years away. */
const MAX_DAYS = 8 * 366 + 1;

const MONTHS = 'january february march april may june july august september october november december'.split(
  ' ',
);
const DAYS = 'sunday monday tuesday wednesday thursday friday saturday'.split(' ');

interface CronField {
  readonly name: string;
  readonly least: number;
  readonly most: number;
  /** Names for the numbers, beginning with `least`. Their first three letters are enough. */
  readonly names?: readonly string[];
}

const SECOND: CronField = { name: 'second', least: 0, most: 59 };
const MINUTE: CronField = { name: 'minute', least: 0, most: 59 };
const HOUR: CronField = { name: 'hour', least: 0, most: 23 };
const DAY: CronField = { name: 'day of the month', least: 1, most: 31 };
const MONTH: CronField = { name: 'month', least: 1, most: 12, names: MONTHS };
/** Both 0 and 7 are Sunday. */
const WEEKDAY: CronField = { name: 'day of the week', least: 0, most: 7, names: DAYS };
const FIELDS = [MINUTE, HOUR, DAY, MONTH, WEEKDAY];

const SHORT = new Map([
  ['@hourly', '0 * * * *'],
  ['@daily', '0 0 * * *'],
  ['@weekly', '0 0 * * 0'],
  ['@monthly', '0 0 1 * *'],
  ['@yearly', '0 0 1 1 *'],
]);

/**
 * A cron expression: second (optional), minute, hour, day of the month, month, day of the week. Each is `*` or a list of
 * numbers, names and ranges, with steps: `0 8-18/2 * * mon-fri`. As in Vixie cron, if neither kind of day begins with
 * `*`, it is enough that one of them matches. Replicas compute times in UTC with this code, so the meaning of an
 * expression must never change.
 */
export class Cron {
  /** Whether it uses what came with level 3: seconds, ranges that wrap around, whole names, `?`, `L` or `#`. */
  isExtended = false;
  /** Describes a part of the expression that is valid, but probably unintended. */
  mistake: string | undefined;
  /** These three are sorted. */
  readonly #seconds: readonly number[];
  readonly #minutes: readonly number[];
  readonly #hours: readonly number[];
  readonly #days: readonly number[];
  readonly #months: readonly number[];
  readonly #weekdays: readonly number[];
  #hasLastDay = false;
  /** Days of the week that match only once a month: the first to fifth one, or with 0 the last. */
  readonly #nthWeekdays: { readonly weekday: number; readonly nth: number }[] = [];
  readonly #isEitherDay: boolean;
  /** Whether the expression names hours, unlike `*` and its steps. */
  readonly #hasFixedHours: boolean;

  /** Throws a RangeError that explains what is wrong with the expression. */
  constructor(text: string) {
    const parts = (SHORT.get(text.trim().toLowerCase()) ?? text).match(/\S+/g) ?? [];
    if (parts.length < FIELDS.length || parts.length > FIELDS.length + 1) throw wrongLength(parts);
    this.isExtended = parts.length > FIELDS.length;
    const [second = '', minute = '', hour = '', day = '', month = '', weekday = ''] = this.isExtended
      ? parts
      : ['0', ...parts];
    this.#seconds = this.#read(second, SECOND);
    this.#minutes = this.#read(minute, MINUTE);
    this.#hours = this.#read(hour, HOUR);
    this.#days = this.#read(day, DAY);
    this.#months = this.#read(month, MONTH);
    this.#weekdays = this.#read(weekday, WEEKDAY);
    this.#isEitherDay = !/^[*?]/.test(day) && !/^[*?]/.test(weekday);
    this.#hasFixedHours = !/^[*?]/.test(hour);
  }

  /**
   * Like `next`, in the local time of a zone. Replicas must not call this: versions of Node have different data about
   * zones. When daylight saving begins or ends, an expression that names hours still matches once: a time that is
   * skipped comes as much later as the clocks were put forward, and of a time that comes twice, the first counts. One
   * for every hour continues at its pace.
   *
   * @throws RangeError if the zone is unknown
   */
  nextIn(zone: string, afterMs: number): number | null {
    const offsetAt = offsetsOf(zone);
    const offsetsAround = (timeMs: number): number[] => [
      offsetAt(timeMs - DAY_MS),
      offsetAt(timeMs + DAY_MS),
    ];
    let firstMs = Infinity;
    // Around a change, a later local time may be an earlier moment, so the first match is not always the answer.
    let localMs = this.next(afterMs + Math.min(...offsetsAround(afterMs)));
    for (; localMs !== null; localMs = this.next(localMs)) {
      const offsets = offsetsAround(localMs);
      if (localMs - Math.max(...offsets) >= firstMs) break;
      const moments = offsets.map((offset) => localMs! - offset);
      const real = moments.filter((timeMs) => timeMs + offsetAt(timeMs) === localMs);
      const matches = this.#hasFixedHours ? [real[0] ?? moments[0]!] : real;
      firstMs = Math.min(firstMs, ...matches.filter((timeMs) => timeMs > afterMs));
    }
    return firstMs === Infinity ? null : firstMs;
  }

  /** Returns the first time in UTC after `afterMs`, in milliseconds since 1970; null if there is none. */
  next(afterMs: number): number | null {
    const fromMs = Math.floor(afterMs / 1000) * 1000 + 1000;
    let dayMs = Math.floor(fromMs / DAY_MS) * DAY_MS;
    for (let i = 0; i < MAX_DAYS; i++, dayMs += DAY_MS) {
      if (!this.#hasDay(dayMs)) continue;
      for (const hour of this.#hours) {
        const hourMs = dayMs + hour * HOUR_MS;
        if (hourMs + HOUR_MS <= fromMs) continue;
        for (const minute of this.#minutes) {
          const minuteMs = hourMs + minute * MINUTE_MS;
          if (minuteMs + MINUTE_MS <= fromMs) continue;
          const second = this.#seconds.find((one) => minuteMs + one * 1000 >= fromMs);
          if (second !== undefined) return minuteMs + second * 1000;
        }
      }
    }
    return null;
  }

  #hasDay(dayMs: number): boolean {
    const date = new Date(dayMs);
    if (!this.#months.includes(date.getUTCMonth() + 1)) return false;
    const day = date.getUTCDate();
    const isAmongLast = (days: number): boolean => new Date(dayMs + days * DAY_MS).getUTCDate() < day;
    const isDay = this.#days.includes(day) || (this.#hasLastDay && isAmongLast(1));
    const isWeekday =
      this.#weekdays.includes(date.getUTCDay()) ||
      this.#nthWeekdays.some(
        ({ weekday, nth }) =>
          weekday === date.getUTCDay() && (nth === 0 ? isAmongLast(7) : nth === Math.ceil(day / 7)),
      );
    return this.#isEitherDay ? isDay || isWeekday : isDay && isWeekday;
  }

  /** Returns the numbers of a field, sorted. */
  #read(text: string, field: CronField): number[] {
    const values = new Set<number>();
    for (const part of new Set(text.toLowerCase().split(',')))
      if (!this.#readSpecialDay(part, field))
        for (const value of this.#readRange(part, field)) values.add(value);
    return [...values].sort((a, b) => a - b);
  }

  /** Reads `L`, `5L` or `mon#2`. Returns false for anything else. */
  #readSpecialDay(part: string, field: CronField): boolean {
    const [, weekday, nth = 0] = (field === WEEKDAY && /^(\w{1,9}?)(?:l|#([1-5]))$/.exec(part)) || [];
    if (weekday !== undefined)
      this.#nthWeekdays.push({ weekday: this.#numberOf(weekday, field) % 7, nth: Number(nth) });
    else if (field === DAY && part === 'l') this.#hasLastDay = true;
    else return false;
    return (this.isExtended = true);
  }

  #readRange(part: string, field: CronField): number[] {
    const [range = '', step, ...others] = part.split('/');
    const [first = '', last, ...more] = range.split('-');
    const isAll = range === '*' || range === '?';
    const from = isAll ? field.least : this.#numberOf(first, field);
    const isOpen = isAll || (last === undefined && step !== undefined);
    const to = isOpen ? field.most : this.#numberOf(last ?? first, field);
    const by = step === undefined ? 1 : /^\d{1,4}$/.test(step) ? Number(step) : 0;
    if (others.length > 0 || more.length > 0 || by < 1) throw wrong(part, field);
    const period = field === WEEKDAY ? 7 : field.most - field.least + 1;
    this.isExtended ||= to < from || range === '?';
    if (by > period)
      this.mistake ??=
        `"${part}" matches only the ${field.name} ${from}, because cron steps do not ` +
        'carry over into the next cycle; for such an interval use everyMs';
    const values: number[] = [];
    for (let value = from; value <= (to < from ? to + period : to); value += by)
      values.push(field.least + ((value - field.least) % period));
    return values;
  }

  #numberOf(text: string, field: CronField): number {
    const named = field.names?.findIndex((name) => text === name || text === name.slice(0, 3)) ?? -1;
    this.isExtended ||= named >= 0 && text.length > 3;
    if (named >= 0) return field.least + named;
    const value = /^\d{1,2}$/.test(text) ? Number(text) : -1;
    if (value < field.least || value > field.most) throw wrong(text, field);
    return value;
  }
}

/** Making a format takes a hundred times as long as using it. */
const zoneFormats = new Map<string, Intl.DateTimeFormat>();

/** Returns a function that tells how far the local time of a zone is ahead of UTC at a moment. */
function offsetsOf(zone: string): (timeMs: number) => number {
  // Intl ignores case, so normalize it, or the cache could grow with every spelling of one zone.
  const timeZone = zone.toLowerCase();
  const format =
    zoneFormats.get(timeZone) ?? new Intl.DateTimeFormat('en-US', { timeZone, timeZoneName: 'longOffset' });
  zoneFormats.set(timeZone, format);
  return (timeMs) => {
    const [, sign, hours = 0, minutes = 0] = /GMT(\D)(\d\d):(\d\d)/.exec(format.format(timeMs)) ?? [];
    return (sign === '+' ? 1 : -1) * (Number(hours) * 60 + Number(minutes)) * MINUTE_MS;
  };
}

function wrongLength(parts: readonly string[]): RangeError {
  if (parts[0]?.startsWith('@') === true)
    return new RangeError(`The short forms of cron expressions are ${[...SHORT.keys()].join(', ')}.`);
  const missing = FIELDS.slice(parts.length).map(({ name }) => name);
  return new RangeError(
    'A cron expression has five fields: minute, hour, day, month, day of the week; or six, with the second first. ' +
      (missing.length > 0 ? `Missing: ${missing.join(', ')}.` : `This one has ${parts.length}.`),
  );
}

function wrong(text: string, { name, least, most }: CronField): RangeError {
  return new RangeError(
    `${text === '' ? 'A number is missing where there must be' : `${JSON.stringify(text.slice(0, 64))} is not`} ${name === 'hour' ? 'an' : 'a'} ${name}: those are ${least} to ${most}.`,
  );
}
