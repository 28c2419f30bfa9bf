// @shares-process
import t from '../support/tap.ts';
import { time } from '../../lib/command-line/numbers.ts';

t.test('a time names its unit', async (t) => {
  const ms = time('--lease', { min: 1, max: 86_400_000 });
  const cases: [string, number][] = [
    ['500ms', 500],
    ['30s', 30_000],
    ['1.5s', 1500],
    ['30 s', 30_000],
    ['5m\r', 300_000],
    ['12h', 43_200_000],
    ['1d', 86_400_000],
  ];
  for (const [text, value] of cases) t.equal(ms(text), value, text);
  const seconds = time('--wait', { min: 0.001, max: 86_400, unit: 's' });
  t.strictSame(['30s', '2m', '500ms'].map(seconds), [30, 120, 0.5]);
});

t.test('anything else is refused by the name of the option', async (t) => {
  const ms = time('--lease', { min: 1, max: 60_000 });
  for (const text of ['', '0', '2m', '-5', '1.5ms', '5x', 's', '30sec', '1e3'])
    t.throws(() => ms(text), {
      name: 'UsageError',
      message: `--lease must be a time from 1 to 60000 milliseconds, such as 30s or 5m, not "${text}"`,
    });
});

t.test('a number needs a unit, unless it is 0 or the option names one', async (t) => {
  const range = { min: 0, max: 86_400_000 };
  for (const text of ['3600', '0.5', '60\r'])
    t.throws(() => time('--ttl', range)(text), { name: 'UsageError', message: /^--ttl needs a unit: write/ });
  t.strictSame([time('--wait', range)('0'), time('--heartbeat-ms', range)('50')], [0, 50]);
});
