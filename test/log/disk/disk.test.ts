// @shares-process
import t from '../../support/tap.ts';
import { isWorthReporting } from '../../../lib/log/disk/disk.ts';

const MIB = 1 << 20;

t.test('a small change of the free space is reported only near the low mark', async (t) => {
  const isReported = (fromMib: number, toMib: number): boolean =>
    isWorthReporting({ freeBytes: toMib * MIB, totalBytes: 100 * MIB }, fromMib * MIB, MIB);
  t.ok(isReported(0.75, 1.5), 'there is room again');
  t.ok(isReported(1.25, 0.75), 'there is none');
  t.notOk(isReported(0.75, 0.75));
  t.notOk(isReported(50, 50.5));
  t.ok(isReported(50, 51));
});
