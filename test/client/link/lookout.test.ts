// @shares-process
import t from '../../support/tap.ts';
import { Lookout } from '../../../lib/client/link/lookout.ts';

function dialTimes(isEncrypted: boolean, random: number): number[] {
  const lookout = new Lookout(isEncrypted, () => random);
  return Array.from({ length: 12_000 }, (_, ms) => ms).filter((ms) => lookout.isDue(ms));
}

t.test('clients spread their first attempts, more widely with TLS', async (t) => {
  t.strictSame(
    [0.25, 0.75].map((random) => dialTimes(false, random)[0]),
    [175, 225],
  );
  t.strictSame(
    [0.25, 0.75].map((random) => dialTimes(true, random)[0]),
    [225, 375],
  );
});

t.test('the pauses between attempts grow to a limit', async (t) => {
  t.strictSame(dialTimes(true, 0.5), [300, 900, 2100, 4500, 8500]);
});
