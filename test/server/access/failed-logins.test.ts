// @shares-process
import t from '../../support/tap.ts';
import { FailedLogins } from '../../../lib/server/access/failed-logins.ts';

t.test('five failures are answered at once, then one each second', async (t) => {
  let now = 1_000_000;
  const failures = new FailedLogins(() => now);
  const delays = (count: number, address = '10.0.0.1'): (number | null)[] =>
    Array.from({ length: count }, () => failures.delayMs(address));
  t.strictSame(delays(8), [0, 0, 0, 0, 0, 1000, 2000, 3000]);
  t.strictSame(delays(1, '10.0.0.2'), [0], 'another address does not wait');
  now += 3_500;
  t.strictSame(delays(1), [500]);
  now += 60_000;
  t.strictSame(delays(6), [0, 0, 0, 0, 0, 1000]);
  t.equal(delays(40).at(-1), null, 'a long queue is not kept');
});

t.test('one network of IPv6 addresses counts as one address', async (t) => {
  const failures = new FailedLogins(() => 0);
  for (const address of [
    '2001:db8::1',
    '2001:db8:0:0:1::',
    '2001:db8::ffff:1:2:3',
    '2001:db8::2',
    '2001:db8::3',
  ])
    t.equal(failures.delayMs(address), 0);
  t.equal(failures.delayMs('2001:db8:0:0::9'), 1000);
  t.equal(failures.delayMs('2001:db8:0:1::1'), 0);
  t.equal(failures.delayMs('::1'), 0);
  for (let i = 0; i < 6; i++) t.equal(failures.delayMs(`::ffff:10.0.0.${i}`), 0, 'IPv4 addresses are apart');
});
