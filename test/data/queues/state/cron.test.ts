// @shares-process
import t from '../../../support/tap.ts';
import { Cron } from '../../../../lib/data/queues/recurrence/cron.ts';
import { ruleOf } from '../../../../lib/data/queues/recurrence/recurrence.ts';

const next = (text: string, after: string): string | null => {
  const timeMs = new Cron(text).next(Date.parse(after));
  return timeMs === null ? null : new Date(timeMs).toISOString().slice(0, 16);
};

t.test('next() returns the next time of a cron expression, in UTC', (t) => {
  for (const [text, after, expected] of [
    ['* * * * *', '2026-01-01T00:00:00Z', '2026-01-01T00:01'],
    ['* * * * *', '2026-12-31T23:59:59.999Z', '2027-01-01T00:00'],
    ['*/15 * * * *', '2026-01-01T00:15:00Z', '2026-01-01T00:30'],
    ['5/20 * * * *', '2026-01-01T00:30:00Z', '2026-01-01T00:45'],
    ['30 2 * * *', '2026-03-29T02:30:00Z', '2026-03-30T02:30'],
    ['0 8-18/5 * * mon-fri', '2026-01-02T18:00:00Z', '2026-01-05T08:00'],
    ['0 0 1,15 * *', '2026-01-02T00:00:00Z', '2026-01-15T00:00'],
    ['0 0 13 * fri', '2026-01-01T00:00:00Z', '2026-01-02T00:00'],
    ['0 0 */2 * fri', '2026-01-02T00:00:00Z', '2026-01-09T00:00'],
    ['0 0 29 feb *', '2026-01-01T00:00:00Z', '2028-02-29T00:00'],
    ['0 12 * * 7', '2026-01-01T00:00:00Z', '2026-01-04T12:00'],
    ['@weekly', '2026-01-01T00:00:00Z', '2026-01-04T00:00'],
    [' @YEARLY ', '2026-01-01T00:00:00Z', '2027-01-01T00:00'],
    ['0 0 * * sat-sun', '2026-01-03T00:00:00Z', '2026-01-04T00:00'],
    ['0 0 * * sat-sun', '2026-01-04T00:00:00Z', '2026-01-10T00:00'],
    ['0 0 * * fri-tue/2', '2026-01-04T00:00:00Z', '2026-01-06T00:00'],
    ['0 22-2 * * *', '2026-01-01T01:00:00Z', '2026-01-01T02:00'],
    ['0 22-2 * * *', '2026-01-01T02:00:00Z', '2026-01-01T22:00'],
    ['0 0 1 nov-feb *', '2026-02-01T00:00:00Z', '2026-11-01T00:00'],
    ['0 0 ? March Monday', '2026-01-01T00:00:00Z', '2026-03-02T00:00'],
    ['0 0 L * *', '2028-01-31T00:00:00Z', '2028-02-29T00:00'],
    ['0 0 * * 5L', '2026-01-01T00:00:00Z', '2026-01-30T00:00'],
    ['0 0 * * mon#2', '2026-01-01T00:00:00Z', '2026-01-12T00:00'],
    ['30 5 4 * * *', '2026-01-01T04:05:29.9Z', '2026-01-01T04:05'],
    ['30 5 4 * * *', '2026-01-01T04:05:30Z', '2026-01-02T04:05'],
    ['0 0 30 2 *', '2026-01-01T00:00:00Z', null],
  ] as const)
    t.equal(next(text, after), expected, `${text} after ${after}`);
  t.end();
});

t.test('nextIn() follows local time over changes of daylight saving', (t) => {
  const times = (text: string, zone: string, after: string, count: number): string => {
    let timeMs = Date.parse(`${after}Z`);
    const next = (): string => new Date((timeMs = new Cron(text).nextIn(zone, timeMs)!)).toISOString();
    return Array.from({ length: count }, () => next().slice(5, 16)).join(' ');
  };
  for (const [text, zone, after, expected] of [
    ['0 3 * * *', 'Europe/Berlin', '2026-03-27T12:00', '03-28T02:00 03-29T01:00 03-30T01:00'],
    ['0 3 * * *', 'Europe/Berlin', '2026-10-23T12:00', '10-24T01:00 10-25T02:00 10-26T02:00'],
    // Half past two is skipped in March, and comes twice in October.
    ['30 2 * * *', 'Europe/Berlin', '2026-03-28T12:00', '03-29T01:30 03-30T00:30'],
    ['30 2 * * *', 'Europe/Berlin', '2026-10-24T12:00', '10-25T00:30 10-26T01:30'],
    ['15,45 2,3 * * *', 'Europe/Berlin', '2026-03-28T12:00', '03-29T01:15 03-29T01:45 03-30T00:15'],
    ['30 * * * *', 'Europe/Berlin', '2026-10-24T23:45', '10-25T00:30 10-25T01:30 10-25T02:30'],
    ['*/30 * * * *', 'Europe/Berlin', '2026-03-29T00:15', '03-29T00:30 03-29T01:00 03-29T01:30'],
    ['0 0 * * *', 'America/Santiago', '2022-09-10T12:00', '09-11T04:00 09-12T03:00'],
    ['15 2 * * *', 'Australia/Lord_Howe', '2025-10-04T00:00', '10-04T15:45 10-05T15:15'],
    ['0 9 * * mon', 'Asia/Kathmandu', '2026-01-01T00:00', '01-05T03:15'],
    ['0 12 1 jan,jul *', 'america/new_york', '2025-12-01T00:00', '01-01T17:00 07-01T16:00'],
    ['@daily', 'UTC', '2026-01-01T00:00', '01-02T00:00'],
  ] as const)
    t.equal(times(text, zone, after, expected.split(' ').length), expected, `${text} in ${zone}`);
  t.throws(() => new Cron('@daily').nextIn('Europe/Atlantis', 0), RangeError);
  t.end();
});

t.test('an invalid cron expression is refused, and the error names the wrong field', (t) => {
  for (const [text, message] of [
    ['', /five fields/],
    ['* * * *', /five fields/],
    ['60 * * * *', /"60" is not a minute: those are 0 to 59/],
    ['* * 0 * *', /day of the month/],
    ['* * * x *', /month/],
    ['*/0 * * * *', /minute/],
    ['0 3 *', /Missing: month, day of the week/],
    ['0 3- * * *', /A number is missing where there must be an hour/],
    ['* * * * * * *', /has 7/],
    ['@reboot', /short forms/],
    ['0 0 * * mon#6', /day of the week/],
    ['1-2-3 * * * *', /minute/],
    ['1,,2 * * * *', /minute/],
    ['* * * * 8', /day of the week/],
  ] as const)
    t.throws(() => new Cron(text), { name: 'RangeError', message }, text);
  t.end();
});

t.test('only what earlier levels refuse needs level 3', async (t) => {
  const old = ['0 8-18/2 * * mon-fri', '5/20 * 1,15 may 0-7', '@daily'];
  const added = ['* * * * * *', '0 22-2 * * *', '0 0 ? * *', '0 0 L * *', '0 0 * * 1#1', '0 0 * june *'];
  t.strictSame(
    [...old, ...added].filter((text) => new Cron(text).isExtended),
    added,
  );
});

t.test('what can only be a mistake is refused, and still replays', async (t) => {
  const refused = (message: RegExp) => ({ code: 'BAD_OPTION', message });
  t.throws(() => ruleOf({ cron: '*/90 * * * *' }), refused(/matches only the minute 0/));
  t.throws(() => ruleOf({ cron: '0 */36 * * *', tz: 'UTC' }), refused(/matches only the hour 0/));
  t.throws(() => ruleOf({ cron: '@daily', tz: 'BST' }), refused(/ambiguous.*Asia\/Dhaka/));
  t.equal(next('*/90 * * * *', '2026-01-01T00:00:00Z'), '2026-01-01T01:00');
  t.equal(next('0 */36 * * *', '2026-01-01T00:00:00Z'), '2026-01-02T00:00');
  t.equal(new Cron('@daily').nextIn('BST', Date.UTC(2026, 0, 1)), Date.UTC(2026, 0, 1, 18), 'as in Dhaka');
  t.equal(ruleOf({ cron: '*/60 */24 * * *' }), '*/60 */24 * * *');
  for (const tz of ['CET', 'Europe/London']) t.strictSame(ruleOf({ cron: '@daily', tz }), ['@daily', tz]);
});
