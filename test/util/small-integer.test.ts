// @shares-process
import t from '../support/tap.ts';
import { asSmallInteger } from '../../lib/util/small-integer.ts';

t.test('a number keeps its value, whether it fits into a small integer or not', async (t) => {
  for (const value of [0, -1, 0.5, 2 ** 31 - 1, 2 ** 31, 2 ** 32, 2 ** 53 - 1, Infinity])
    t.equal(asSmallInteger(value), value);
});
